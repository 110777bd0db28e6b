package milena.junit;

import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/**
 * Makes the cluster a bean of a test's application context. Spring keeps a context for later test classes, so a cluster
 * that ended with its class would leave them a dead address. Spring finds this class in META-INF/spring.factories.
 */
final class SpringSupport implements ContextCustomizerFactory {
    private static final String BEAN = "milenaCluster";

    /** The later ones win over the first, so an application's own value would send a test to its real cluster. */
    private static final List<String> ADDRESSES = List.of(
            "spring.kafka.bootstrap-servers",
            "spring.embedded.kafka.brokers",
            "spring.kafka.producer.bootstrap-servers",
            "spring.kafka.consumer.bootstrap-servers",
            "spring.kafka.streams.bootstrap-servers",
            "spring.kafka.properties.bootstrap.servers",
            "spring.cloud.stream.kafka.binder.brokers");

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        MilenaTest options = TestContextAnnotationUtils.findMergedAnnotation(test, MilenaTest.class);
        return options == null ? null : new Customizer(options);
    }

    static Cluster cluster(ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(BEAN, Cluster.class);
    }

    static boolean resolves(ParameterContext parameter, ExtensionContext context) {
        return new SpringExtension().supportsParameter(parameter, context);
    }

    /** Its equality is part of the key of Spring's cache: classes with other options get another context. */
    private record Customizer(MilenaTest options) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            Cluster cluster = Milena.start(options);
            DefaultSingletonBeanRegistry beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            beans.registerSingleton(BEAN, cluster);
            // Spring destroys its first bean last, so the application's clients close while the brokers still run.
            beans.registerDisposableBean(BEAN, cluster::close);
            ConfigurableEnvironment environment = context.getEnvironment();
            environment.getPropertySources().addFirst(addresses(environment, cluster));
            // The files of @PropertySource are known only then.
            context.addBeanFactoryPostProcessor(
                    factory -> environment.getPropertySources().replace(BEAN, addresses(environment, cluster)));
        }
    }

    /** Gives the cluster's address to every property that names brokers or a registry, in any of Spring's spellings. */
    private static MapPropertySource addresses(ConfigurableEnvironment environment, Cluster cluster) {
        Map<String, Object> properties = new HashMap<>();
        PropertySource<?> dynamic = environment.getPropertySources().get("Dynamic Test Properties");
        for (PropertySource<?> source : environment.getPropertySources()) {
            if (!(source instanceof EnumerablePropertySource<?> listed)) {
                continue;
            }
            for (String name : listed.getPropertyNames()) {
                // The test has chosen this address itself, perhaps of a second cluster.
                if (dynamic != null && dynamic.containsProperty(name)) {
                    continue;
                }
                String address = replacement(name, environment, cluster);
                if (address != null) {
                    boolean isVariable = name.matches("[A-Z0-9_]+");
                    String dotted = isVariable ? name.toLowerCase(Locale.ROOT).replace('_', '.') : name;
                    properties.put(name, address);
                    properties.put(dotted, address);
                }
            }
        }
        ADDRESSES.forEach(name -> properties.put(name, cluster.bootstrap()));
        properties.put("milena.registry", cluster.registry());
        return new MapPropertySource(BEAN, properties);
    }

    /** Null if the property keeps its value. */
    private static String replacement(String name, ConfigurableEnvironment environment, Cluster cluster) {
        String letters = name.toLowerCase(Locale.ROOT).replaceAll("[^a-z]", "");
        if (letters.matches(".*(bootstrapservers|kafka(streams)?(binder)?brokers)")) {
            return cluster.bootstrap();
        }
        boolean isRegistry = letters.matches(".*schemaregistry(url|clientendpoint)")
                && !environment.resolvePlaceholders("${" + name + "}").startsWith("mock://");
        return isRegistry ? cluster.registry() : null;
    }
}
