import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.List;
import java.util.Scanner;
import java.util.Set;
import java.util.stream.IntStream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.StreamEntryID;

/** Jedis as a client of shards. test_shards.py describes the input and the output. */
class ShardsJedis {
    public static void main(String[] arguments) throws Exception {
        String name = arguments[0];
        trust(System.getenv("CA_FILE"));
        var config = DefaultJedisClientConfig.builder().ssl(true).password(System.getenv("TOKEN")).build();
        var client = RedisClusterClient.builder().nodes(Set.of(new HostAndPort("127.0.0.1", 7001))).clientConfig(config).build();

        var keys = IntStream.range(0, 30).mapToObj(number -> name + ":" + number).toList();
        try (var pipeline = client.pipelined()) {
            keys.forEach(key -> pipeline.set(key, key));
        }
        expect(keys.stream().map(client::get).toList(), keys);

        for (String tag : List.of("{a}", "{b}", "{c}")) {
            String prefix = tag + name;
            String script = "return {redis.call('INCR', KEYS[1]), redis.call('INCRBY', KEYS[2], 2)}";
            expect(client.eval(script, 2, prefix + ":first", prefix + ":second"), List.of(1L, 2L));
            expect(client.xgroupCreate(prefix + ":stream", "workers", StreamEntryID.XGROUP_LAST_ENTRY, true), "OK");
            expect(client.xinfoGroups(prefix + ":stream").get(0).getName(), "workers");
            expect(client.spublish(prefix + ":channel", "news"), 0L);
        }

        System.out.println("ready");
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            try {
                System.out.println(client.eval(System.getenv("WRITE"), 1, input.nextLine()));
            } catch (RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }

    static void trust(String file) throws Exception {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        store.setCertificateEntry("causeway", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(file)));
        var managers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        managers.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, managers.getTrustManagers(), null);
        SSLContext.setDefault(context);
    }

    static void expect(Object found, Object expected) {
        if (!expected.equals(found)) {
            throw new IllegalStateException(found + " is not " + expected);
        }
    }
}
