// The Java client behind the line protocol of client-process.ts.

import module java.base;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class JavaClient {
  static Map<String, Object> connectionSettings() {
    var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", System.getenv("KAFKA_BROKERS")));
    if (System.getenv("KAFKA_CA") != null) {
      settings.put("security.protocol", "SASL_SSL");
      settings.put("ssl.truststore.type", "PEM");
      settings.put("ssl.truststore.location", System.getenv("KAFKA_CA"));
      settings.put("sasl.mechanism", "PLAIN");
      settings.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
          + "username=\"naru\" password=\"" + System.getenv("NARU_KEY") + "\";");
    }
    return settings;
  }

  void main(String[] args) {
    var settings = connectionSettings();
    if (args[0].equals("produce")) produce(settings, args[1], args[2]);
    else consume(settings, args[1], args[2], args[0].equals("follow"));
  }

  static void produce(Map<String, Object> settings, String topic, String codec) {
    settings.put("compression.type", codec);
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (String line; (line = IO.readln()) != null; ) {
        if (line.isEmpty()) {
          producer.flush();
          IO.println("flushed");
          continue;
        }
        var fields = line.split(" ");
        var record = new ProducerRecord<>(topic, decode(fields[0]), decode(fields[1]));
        record.headers().add("h", decode(fields[2]));
        producer.send(record, (_, error) -> {
          if (error == null) return;
          error.printStackTrace();
          Runtime.getRuntime().halt(1);
        });
      }
    }
  }

  static void consume(Map<String, Object> settings, String topic, String group, boolean follows) {
    settings.putAll(Map.of("group.id", group, "auto.offset.reset", "earliest"));
    if (follows) settings.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "latest"));
    try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.subscribe(List.of(topic));
      while (true) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          IO.println(record.partition() + " " + record.offset() + " " + encode(record.key()) + " "
              + encode(record.value()) + " " + encode(record.headers().lastHeader("h").value()));
          if (Arrays.equals(record.value(), "end".getBytes())) return;
        }
        if (follows) for (var partition : consumer.assignment()) IO.println("position " + consumer.position(partition));
      }
    }
  }

  static byte[] decode(String field) {
    return field.equals("-") ? null : HexFormat.of().parseHex(field);
  }

  static String encode(byte[] bytes) {
    return bytes == null ? "-" : HexFormat.of().formatHex(bytes);
  }
}
