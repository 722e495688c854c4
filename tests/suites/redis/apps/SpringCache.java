import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;

/** Stores a value in the cache of a Spring Boot application, and another in a session. Prints what it reads back. */
@EnableAutoConfiguration
class SpringCache {
    // SETTINGS

    public static void main(String[] arguments) {
        var application = SpringApplication.run(SpringCache.class, arguments);
        var cache = application.getBean(RedisCacheManager.class).getCache("pages");
        cache.put("home", "welcome");
        for (int attempt = 0; attempt < 1_000_000 && cache.get("home") == null; attempt++) {}
        System.out.println(cache.get("home", String.class));

        @SuppressWarnings("unchecked")
        SessionRepository<Session> sessions = application.getBean(SessionRepository.class);
        var session = sessions.createSession();
        session.setAttribute("user", "ann");
        sessions.save(session);
        System.out.println(sessions.findById(session.getId()).<String>getAttribute("user"));
        System.exit(0);
    }
}
