// Encryption and login of the Java driver, from the variables that ../README.md lists.

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;

public class Security {
    static final String PACKAGE = "org.apache.kafka.common.security.";

    static Map<String, Object> added(Map<String, Object> given) {
        String ca = System.getenv("DRIVER_CA"), identity = System.getenv("DRIVER_IDENTITY"), mechanism = System.getenv("DRIVER_MECHANISM");
        if (ca == null) return given;
        Map<String, Object> settings = new HashMap<>(given);
        settings.putAll(Map.of("security.protocol", "SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", ca));
        if (identity != null) settings.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", identity));
        if (mechanism == null) return settings;
        settings.putAll(Map.of("security.protocol", "SASL_SSL", "sasl.mechanism", mechanism));
        String secret = System.getenv("DRIVER_SECRET");
        if (mechanism.equals("OAUTHBEARER")) {
            settings.put("sasl.jaas.config", PACKAGE + "oauthbearer.OAuthBearerLoginModule required;");
            settings.put("sasl.login.callback.handler.class", PACKAGE + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", addressOf(secret));
        } else {
            String module = PACKAGE + (mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule");
            settings.put("sasl.jaas.config", "%s required username='%s' password='%s';".formatted(module, System.getenv("DRIVER_USER"), secret));
        }
        return settings;
    }

    /** The client reads its token from a file, if a system property allows that address. */
    static String addressOf(String token) {
        try {
            Path file = Files.writeString(Files.createTempFile("token", null), token);
            file.toFile().deleteOnExit();
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", "file:" + file);
            return "file:" + file;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
