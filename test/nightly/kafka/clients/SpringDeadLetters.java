// A Spring Kafka listener that rejects one record, which its error handler moves to a dead-letter topic.

import org.apache.kafka.common.serialization.*;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.*;
import org.springframework.kafka.listener.*;
import org.springframework.util.backoff.FixedBackOff;

void main(String[] args) throws Exception {
  Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", "spring", "auto.offset.reset", "earliest");
  new KafkaAdmin(settings).createOrModifyTopics(TopicBuilder.name("invoices").build(), TopicBuilder.name("invoices-dlt").build());
  var template = new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(settings, new StringSerializer(), new StringSerializer()));
  for (var value : new String[] {"good", "bad", "last"}) template.send("invoices", value).get();

  var done = new CountDownLatch(1);
  var properties = new ContainerProperties("invoices");
  properties.setMessageListener((MessageListener<String, String>) record -> {
    if (record.value().equals("bad")) throw new IllegalStateException("rejected ".repeat(2_000));
    if (record.value().equals("last")) done.countDown();
  });
  var consumers = new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), new StringDeserializer());
  var container = new KafkaMessageListenerContainer<>(consumers, properties);
  container.setCommonErrorHandler(new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 2)));
  container.start();
  done.await();
  container.stop();
  System.exit(0);
}
