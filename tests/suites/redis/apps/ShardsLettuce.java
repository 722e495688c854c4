import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.SslOptions;
import io.lettuce.core.XGroupCreateArgs;
import io.lettuce.core.XReadArgs.StreamOffset;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.io.File;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;

/** Lettuce as a client of shards. test_shards.py describes the input and the output. */
class ShardsLettuce {
    public static void main(String[] arguments) {
        try {
            run(arguments[0]);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void run(String name) throws Exception {
        var uri = RedisURI.Builder.redis("127.0.0.1", 7001).withSsl(true).withPassword(System.getenv("TOKEN").toCharArray());
        var client = RedisClusterClient.create(uri.build());
        var tls = SslOptions.builder().trustManager(new File(System.getenv("CA_FILE"))).build();
        client.setOptions(ClusterClientOptions.builder().sslOptions(tls).build());
        var connection = client.connect();
        var commands = connection.sync();

        var keys = IntStream.range(0, 30).mapToObj(number -> name + ":" + number).toList();
        for (var reply : keys.stream().map(key -> connection.async().set(key, key)).toList()) {
            expect(reply.get(), "OK");
        }
        expect(commands.mget(keys.toArray(String[]::new)).stream().map(pair -> pair.getValue()).toList(), keys);
        expect(commands.keys(name + ":*").size(), keys.size());

        var messages = new LinkedBlockingQueue<String>();
        var subscriber = client.connectPubSub();
        subscriber.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void smessage(String channel, String message) {
                messages.add(message);
            }
        });

        for (String tag : List.of("{a}", "{b}", "{c}")) {
            String prefix = tag + name;
            // Lettuce has no transactions in its cluster mode.
            String script = "return {redis.call('INCR', KEYS[1]), redis.call('INCRBY', KEYS[2], 2)}";
            expect(commands.eval(script, ScriptOutputType.MULTI, prefix + ":first", prefix + ":second"), List.of(1L, 2L));
            expect(commands.xgroupCreate(StreamOffset.latest(prefix + ":stream"), "workers", XGroupCreateArgs.Builder.mkstream()), "OK");
            expect(commands.xinfoGroups(prefix + ":stream").size(), 1);

            subscriber.sync().ssubscribe(prefix + ":channel");
            expect(commands.spublish(prefix + ":channel", "news"), 1L);
            expect(messages.take(), "news");
        }

        System.out.println("ready");
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            try {
                System.out.println(commands.<String>eval(System.getenv("WRITE"), ScriptOutputType.VALUE, input.nextLine()));
            } catch (RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }

    static void expect(Object found, Object expected) {
        if (!expected.equals(found)) {
            throw new IllegalStateException(found + " is not " + expected);
        }
    }
}
