package milena.junit;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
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
            Map<String, Object> properties = new HashMap<>(Map.of("milena.registry", cluster.registry()));
            ADDRESSES.forEach(name -> properties.put(name, cluster.bootstrap()));
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource(BEAN, properties));
        }
    }
}
