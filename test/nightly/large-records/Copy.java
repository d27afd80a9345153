// Copies the first record of one topic to another with Kafka's Java client. Arguments: brokers, CA file, source, target.

import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

void main(String[] args) throws Exception {
  Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "security.protocol", "SSL",
      "ssl.truststore.type", "PEM", "ssl.truststore.location", args[1],
      "auto.offset.reset", "earliest", "max.request.size", 11_000_000, "compression.type", "lz4");
  try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
      var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
    consumer.assign(List.of(new TopicPartition(args[2], 0)));
    var record = consumer.poll(Duration.ofMinutes(1)).iterator().next();
    producer.send(new ProducerRecord<>(args[3], record.value())).get();
  }
}
