import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.util.Objects;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** A Spring Boot site with log-ins. Its settings are its application.properties. */
@EnableAutoConfiguration
@RestController
class SpringSite {
    public static void main(String[] arguments) {
        SpringApplication.run(SpringSite.class, arguments);
    }

    @GetMapping("/login")
    void logIn(HttpSession session, @RequestParam("user") String user) {
        session.setAttribute("user", user);
    }

    /** Spring Security gives a session a new id at each log-in. */
    @GetMapping("/new-id")
    void changeId(HttpServletRequest request) {
        request.changeSessionId();
    }

    @GetMapping("/logout")
    void logOut(HttpSession session) {
        session.invalidate();
    }

    @GetMapping("/page")
    String page(HttpSession session) {
        session.setAttribute("views", Objects.requireNonNullElse((Integer) session.getAttribute("views"), 0) + 1);
        return Objects.toString(session.getAttribute("user"), "nobody");
    }
}
