import io.lettuce.core.RedisClient;
import io.lettuce.core.TrackingArgs;
import io.lettuce.core.support.caching.CacheAccessor;
import io.lettuce.core.support.caching.ClientSideCaching;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Caches a key of one node in the client, while another node writes it. The arguments are their URLs. */
class Caching {
    public static void main(String[] urls) {
        var near = RedisClient.create(urls[0]);
        var connection = near.connect();
        var witness = near.connect().sync();
        var writer = RedisClient.create(urls[1]).connect().sync();
        Map<String, String> kept = new ConcurrentHashMap<>();
        var cache = ClientSideCaching.enable(CacheAccessor.forMap(kept), connection, TrackingArgs.Builder.enabled());
        for (int round = 0; round < 200; round++) {
            String value = "java" + round;
            writer.set("page", value);
            for (int attempt = 0; attempt < 1_000_000 && !value.equals(witness.get("page")); attempt++) {}
            connection.sync().ping();
            System.out.println(kept.containsKey("page") + " " + cache.get("page") + " " + kept.get("page"));
        }
        System.exit(0);
    }
}
