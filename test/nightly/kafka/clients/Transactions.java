// Writes each line to a topic whose name is also the transactional id. The lines `begin`, `commit` and `abort` are commands.
// With a second argument, it terminates the transaction as an operator instead.

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

void main(String[] args) throws Exception {
  var settings = JavaClient.connectionSettings();
  if (args.length > 1) {
    try (var admin = Admin.create(settings)) {
      admin.forceTerminateTransaction(args[0]).result().get();
      IO.println(admin.describeTransactions(List.of(args[0])).description(args[0]).get().state());
    }
    return;
  }
  settings.put("transactional.id", args[0]);
  try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
    producer.initTransactions();
    for (String line; (line = IO.readln()) != null; ) {
      switch (line) {
        case "" -> IO.println("flushed");
        case "begin" -> producer.beginTransaction();
        case "commit" -> producer.commitTransaction();
        case "abort" -> producer.abortTransaction();
        default -> producer.send(new ProducerRecord<>(args[0], line)).get();
      }
    }
  }
}
