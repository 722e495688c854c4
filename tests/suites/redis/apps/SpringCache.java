import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** Stores a value in Spring's cache, and prints it once the cache has it. */
class SpringCache {
    // SETTINGS

    public static void main(String[] arguments) {
        var cache = new SpringCache().cacheManager().getCache("pages");
        cache.put("home", "welcome");
        for (int attempt = 0; attempt < 1_000_000 && cache.get("home") == null; attempt++) {}
        System.out.println(cache.get("home", String.class));
        System.exit(0);
    }
}
