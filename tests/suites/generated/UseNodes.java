import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DataApi;
import org.openapitools.client.model.KeyOfPage;
import org.openapitools.client.model.ManyValues;
import org.openapitools.client.model.ReadManyRequest;
import org.openapitools.client.model.SetRequest;
import org.openapitools.client.model.Written;

/** Uses two nodes, whose URLs are the arguments, with the client that was generated for Java. */
class UseNodes {
  public static void main(String[] urls) throws ApiException {
    DataApi first = node(urls[0]);
    DataApi second = node(urls[1]);

    SetRequest values = new SetRequest().putValuesItem("java/a", "1").putValuesItem("java/b", "2");
    Written written = first.set(values, null, null, "all", null, null);
    same(written.getDurableOn(), List.of(0L, 1L));
    String context = written.getContext();
    same(second.read("java/a", null, context, null, null, null), "1");
    ManyValues many = second.readMany(new ReadManyRequest().addKeysItem("java/b"), null, context, null, null);
    same(many.getValues().get("java/b"), "2");
    same(keys(second, context), List.of("java/a", "java/b"));

    SetRequest deletion = new SetRequest().putValuesItem("java/a", null);
    context = second.set(deletion, null, null, null, context, null).getContext();
    same(keys(first, context), List.of("java/b"));

    Written added = first.set(new SetRequest().putAddItem("java/n", 2L), null, null, null, null, null);
    same(added.getValues().get("java/n"), "2");
    same(first.deletePrefix("java/", null, null, null, null, 0L).getDeleted(), 2L);

    try {
      first.set(new SetRequest(), null, null, null, null, null);
      throw new AssertionError("a write of nothing was taken");
    } catch (ApiException refusal) {
      same(refusal.getCode(), 422);
      same(type(refusal), "/problems/no-entries");
    }
  }

  static DataApi node(String url) {
    ApiClient client = new ApiClient();
    client.updateBaseUri(url);
    return new DataApi(client);
  }

  static List<String> keys(DataApi node, String context) throws ApiException {
    return node.keys("java/", null, null, context, null, null, null, null, null, null).getKeys().stream().map(KeyOfPage::getKey).toList();
  }

  static String type(ApiException refusal) {
    try {
      return ApiClient.createDefaultObjectMapper().readTree(refusal.getResponseBody()).get("type").asText();
    } catch (java.io.IOException noJson) {
      throw new AssertionError(refusal.getResponseBody(), noJson);
    }
  }

  static void same(Object actual, Object expected) {
    if (!expected.equals(actual)) {
      throw new AssertionError(actual + " is not " + expected);
    }
  }
}
