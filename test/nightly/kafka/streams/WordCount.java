// Counts the words of the topic `words` exactly once, and writes every count to `counts`. With a second argument, it
// stops in the middle of the transaction that counts that word.

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;

void main(String[] args) {
  var settings = new Properties();
  settings.put("bootstrap.servers", System.getenv("KAFKA_BROKERS"));
  settings.put("application.id", "word-count");
  settings.put("processing.guarantee", "exactly_once_v2");
  settings.put("state.dir", args[0]);
  settings.put("statestore.cache.max.bytes", 0);
  settings.put("session.timeout.ms", 10_000);
  settings.put("default.key.serde", Serdes.StringSerde.class);
  settings.put("default.value.serde", Serdes.StringSerde.class);

  var builder = new StreamsBuilder();
  var counts = builder.<String, String>stream("words").groupBy((_, word) -> word).count().toStream();
  counts.mapValues(count -> count.toString()).to("counts");
  counts.foreach((word, _) -> {
    if (args.length > 1 && word.equals(args[1])) new Semaphore(0).acquireUninterruptibly();
  });
  new KafkaStreams(builder.build(), settings).start();
}
