// As main.go, with KafkaJS.
//
// Usage: node main.js BUNDLE TOPIC GROUP VALUE
const { readFileSync } = require("node:fs");
const { Kafka, logLevel } = require("kafkajs");

const [bundle, topic, groupId, value] = process.argv.slice(2);
const read = (name) => readFileSync(`${bundle}/${name}`, "utf8");
const lines = [...read("librdkafka.properties").matchAll(/^(\w[^=]*)=(.*)$/gm)];
const properties = Object.fromEntries(lines.map((line) => line.slice(1)));

function fail(error) {
  console.error(String(error));
  process.exit(1);
}

async function main() {
  const config = {
    brokers: properties["bootstrap.servers"].split(","),
    ssl: { ca: read("truststore.pem") },
    connectionTimeout: 60_000, // the default is one second
    logLevel: logLevel.NOTHING,
  };
  if (properties["sasl.mechanism"]) {
    config.sasl = {
      mechanism: properties["sasl.mechanism"].toLowerCase(),
      username: properties["sasl.username"],
      password: properties["sasl.password"],
    };
  } else {
    config.ssl.cert = config.ssl.key = read("keystore.pem");
  }
  const kafka = new Kafka(config);
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId })];
  await producer.connect();
  await producer.send({ topic, messages: [{ value }] });
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || fail(payload.error));
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(String(message.value));
      if (String(message.value) === value) process.exit(0);
    },
  });
}

setTimeout(fail, 300_000, "the record did not arrive");
main().catch(fail);
