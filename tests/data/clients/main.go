// Sends a record with a bundle, as docs/client-setup.md describes, and prints the values that its
// consumer group reads up to that record.
//
// Usage: clients LIBRARY BUNDLE TOPIC GROUP VALUE
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

const limit = 5 * time.Minute

var (
	bundle, topic, group, value string
	properties                  = map[string]string{}
	background                  = context.Background()
)

func main() {
	bundle, topic, group, value = os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	time.AfterFunc(limit, func() { log.Fatal("the record did not arrive") })
	for _, line := range strings.Split(string(read("librdkafka.properties")), "\n") {
		if name, text, found := strings.Cut(line, "="); found && line[0] != '#' {
			properties[name] = text
		}
	}
	map[string]func(){"franz-go": useFranz, "sarama": useSarama, "confluent": useConfluent}[os.Args[1]]()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

func read(name string) []byte {
	return must(os.ReadFile(filepath.Join(bundle, name)))
}

func show(received []byte) {
	fmt.Println(string(received))
	if string(received) == value {
		os.Exit(0)
	}
}

func servers() []string {
	return strings.Split(properties["bootstrap.servers"], ",")
}

func usesScram() bool {
	return properties["sasl.mechanism"] == "SCRAM-SHA-512"
}

func tlsConfig() *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(read("truststore.pem"))
	if !usesScram() {
		keystore := read("keystore.pem")
		config.Certificates = []tls.Certificate{must(tls.X509KeyPair(keystore, keystore))}
	}
	return config
}

func useFranz() {
	options := []kgo.Opt{
		kgo.SeedBrokers(servers()...), kgo.DialTLSConfig(tlsConfig()),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
	}
	if usesScram() {
		login := franzscram.Auth{User: properties["sasl.username"], Pass: properties["sasl.password"]}
		options = append(options, kgo.SASL(login.AsSha512Mechanism()))
	}
	client := must(kgo.NewClient(options...))
	check(client.ProduceSync(background, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	for {
		fetches := client.PollFetches(background)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { show(record.Value) })
	}
}

type saramaLogin struct{ *scram.ClientConversation }

func (login *saramaLogin) Begin(user, password, as string) error {
	login.ClientConversation = must(scram.SHA512.NewClient(user, password, as)).NewConversation()
	return nil
}

type saramaReader struct{}

func (saramaReader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (saramaReader) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		show(message.Value)
	}
	return nil
}

func useSarama() {
	config := sarama.NewConfig()
	config.Net.TLS.Enable, config.Net.TLS.Config = true, tlsConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if usesScram() {
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism = true, sarama.SASLTypeSCRAMSHA512
		sasl.User, sasl.Password = properties["sasl.username"], properties["sasl.password"]
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaLogin{} }
	}
	producer := must(sarama.NewSyncProducer(servers(), config))
	_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
	check(err)
	consumer := must(sarama.NewConsumerGroup(servers(), group, config))
	for {
		check(consumer.Consume(background, []string{topic}, saramaReader{}))
	}
}

func useConfluent() {
	config := kafka.ConfigMap{}
	for name, text := range properties {
		config[name] = text
	}
	delivered := make(chan kafka.Event)
	message := &kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &topic}, Value: []byte(value)}
	check(must(kafka.NewProducer(&config)).Produce(message, delivered))
	check((<-delivered).(*kafka.Message).TopicPartition.Error)
	config["group.id"], config["auto.offset.reset"] = group, "earliest"
	consumer := must(kafka.NewConsumer(&config))
	check(consumer.Subscribe(topic, nil))
	for {
		show(must(consumer.ReadMessage(limit)).Value)
	}
}
