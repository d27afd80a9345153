// What a Java client of openapi-generator does first: produce, read, be a member of a group, and be refused.

import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.GroupsApi;
import org.openapitools.client.api.RecordsApi;
import org.openapitools.client.api.TopicsApi;
import org.openapitools.client.model.GroupJoin;
import org.openapitools.client.model.Problem;
import org.openapitools.client.model.ProduceBody;
import org.openapitools.client.model.RecordIn;

class Flow {
  static final String NAME = "generator-java";

  static void must(boolean isGood, Object said) {
    if (!isGood) throw new AssertionError(said);
  }

  public static void main(String[] args) throws Exception {
    var client = new ApiClient().setBasePath(args[0]).setReadTimeout(60_000);
    var records = new RecordsApi(client);
    var groups = new GroupsApi(client);
    var topics = new TopicsApi(client);

    var body = new ProduceBody();
    for (int i = 0; i < 3; i++) body.addRecordsItem(new RecordIn().key("k" + i).value("v" + i));
    var produced = records.produce(NAME, body).execute();
    must(produced.getCount() == 3, produced);

    var fetched = records.fetch(NAME).execute();
    var last = fetched.getRecords().get(2);
    must(last.getKey().equals("k2") && last.getValue().equals("v2") && last.getAppendedAt() > 1L << 32, fetched);

    groups.joinGroup(NAME, "m", new GroupJoin().addTopicsItem(NAME)).execute();
    var polled = groups.poll(NAME, "m").wait("10s").execute();
    must(polled.getRecords().size() == 3, polled);
    var again = groups.poll(NAME, "m").commit(polled.getCursor()).execute();
    must(again.getRecords().isEmpty(), again);

    must(topics.getTopic(NAME).execute().getTopic().equals(NAME), "another topic");
    try {
      must(false, topics.getTopic("none").execute());
    } catch (ApiException refused) {
      must(Problem.fromJson(refused.getResponseBody()).getCode() == Problem.CodeEnum.UNKNOWN_TOPIC, refused);
    }
    // The connections that are kept would hold the process for minutes.
    System.exit(0);
  }
}
