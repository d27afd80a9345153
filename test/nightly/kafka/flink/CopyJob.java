// Copies the topic `words` exactly once in a local Flink cluster, to one topic for each strategy of naming transactions.
// The job fails once, after it has written the word in its argument, and restarts from its last checkpoint.

import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

public class CopyJob {
  static final AtomicBoolean hasFailed = new AtomicBoolean();

  public static void main(String[] args) throws Exception {
    var brokers = System.getenv("KAFKA_BROKERS");
    var settings = new Configuration();
    for (var name : new String[] {"rest.bind-address", "rest.address", "jobmanager.bind-host", "taskmanager.bind-host"})
      settings.setString(name, "127.0.0.1");
    settings.setString("rest.bind-port", "0");
    var environment = StreamExecutionEnvironment.createLocalEnvironment(1, settings).enableCheckpointing(1_000);

    var source = KafkaSource.<String>builder().setBootstrapServers(brokers).setTopics("words").setGroupId("flink")
        .setValueOnlyDeserializer(new SimpleStringSchema()).build();
    var words = environment.fromSource(source, WatermarkStrategy.noWatermarks(), "words").<String>flatMap((word, out) -> {
      out.collect(word);
      if (!word.equals(args[0]) || hasFailed.getAndSet(true)) return;
      // The test sends a line once the uncommitted word has been stored.
      System.in.read();
      System.out.println("flushed");
      throw new IllegalStateException("planned failure");
    }).returns(String.class);
    for (var strategy : TransactionNamingStrategy.values()) {
      var topic = strategy.name().toLowerCase();
      words.sinkTo(KafkaSink.<String>builder().setBootstrapServers(brokers)
          .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic(topic)
              .setValueSerializationSchema(new SimpleStringSchema()).build())
          .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(topic)
          .setTransactionNamingStrategy(strategy).build());
    }
    environment.execute();
  }
}
