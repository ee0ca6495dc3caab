import java.util.HexFormat;
import java.util.OptionalLong;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * Prints MirrorMaker's translation of offsets to the mirrored topic: TOPIC OFFSET... The keys and values
 * of its offset syncs come on standard input, in hexadecimal.
 */
class TranslateOffsets {
  public static void main(String[] words) throws Exception {
    Class<?> type = Class.forName("org.apache.kafka.connect.mirror.OffsetSyncStore");
    var constructor = type.getDeclaredConstructor();
    var handleRecord = type.getDeclaredMethod("handleRecord", ConsumerRecord.class);
    var translate = type.getDeclaredMethod("translateDownstream", String.class, TopicPartition.class, long.class);
    var readToEnd = type.getDeclaredField("readToEnd");
    var mustReadToEnd = type.getDeclaredField("initializationMustReadToEnd");
    constructor.setAccessible(true);
    handleRecord.setAccessible(true);
    translate.setAccessible(true);
    readToEnd.setAccessible(true);
    mustReadToEnd.setAccessible(true);
    Object store = constructor.newInstance();
    mustReadToEnd.set(store, false); // as when it has checkpoints, so that it keeps more
    var syncs = new Scanner(System.in);
    var hex = HexFormat.of();
    while (syncs.hasNext()) {
      handleRecord.invoke(store, new ConsumerRecord<>("syncs", 0, 0, hex.parseHex(syncs.next()), hex.parseHex(syncs.next())));
    }
    readToEnd.set(store, true);
    for (int at = 1; at < words.length; at++) {
      var found = (OptionalLong) translate.invoke(
          store, "group", new TopicPartition(words[0], 0), Long.parseLong(words[at]));
      System.out.println(found.orElse(-2));
    }
  }
}
