import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchemaUtils;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.SchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.requests.RegisterSchemaRequest;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.utils.JacksonMapper;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;

/** Driver of Confluent's Java client of the registry (see ../README.md). Its jar has Avro, but no serializers. */
public record Schemas(String url) {
    public static void main(String[] arguments) throws Exception {
        var driver = new Schemas(arguments[1]);
        try {
            say(switch (arguments[0]) {
                case "encode" -> driver.encode(arguments[2], driver.parse(arguments[3]), arguments[4]);
                case "decode" -> driver.decode(HexFormat.of().parseHex(arguments[2]));
                case "manage" -> driver.manage(arguments[2], driver.parse(arguments[3]));
                default -> throw new IllegalArgumentException(arguments[0]);
            });
        } catch (Exception | LinkageError error) {
            say(Map.of("error", error.toString()));
            System.exit(1);
        }
    }

    Object encode(String subject, AvroSchema schema, String value) throws Exception {
        var bytes = new ByteArrayOutputStream();
        bytes.write(0);
        new DataOutputStream(bytes).writeInt(client().register(subject, schema));
        var encoder = EncoderFactory.get().directBinaryEncoder(bytes, null);
        new GenericDatumWriter<>(schema.rawSchema()).write(AvroSchemaUtils.toObject(value, schema), encoder);
        return Map.of("hex", HexFormat.of().formatHex(bytes.toByteArray()));
    }

    Object decode(byte[] bytes) throws Exception {
        var schema = (AvroSchema) client().getSchemaById(ByteBuffer.wrap(bytes).getInt(1));
        var decoder = DecoderFactory.get().binaryDecoder(bytes, 5, bytes.length - 5, null);
        var value = new GenericDatumReader<>(schema.rawSchema()).read(null, decoder);
        return Map.of("value", JacksonMapper.INSTANCE.readTree(value.toString()));
    }

    Object manage(String subject, AvroSchema schema) throws Exception {
        var other = new AvroSchema("\"int\"");
        var seen = new TreeMap<String, Object>();
        int id = client().register(subject, schema);
        // A serializer knows only the schema of its value, in which the references are written out.
        var resolved = new AvroSchema(client().getSchemaBySubjectAndId(subject, id).rawSchema().toString());
        seen.put("found", client().getVersion(subject, resolved));
        seen.put("unset level", errorCode(() -> client().getCompatibility(subject)));
        seen.put("compatible", client().testCompatibilityVerbose(subject, other).isEmpty());
        seen.put("incompatible", errorCode(() -> client().register(subject, other)));
        seen.put("referenced", errorCode(() -> client().deleteSubject(schema.references().get(0).getSubject())));

        seen.put("level", client().updateCompatibility(subject, "NONE"));
        seen.put("mode", client().setMode("READONLY", subject));
        seen.put("read-only", errorCode(() -> client().register(subject, other)));
        client().deleteMode(subject);
        client().register(subject, other);
        seen.put("next", client().getLatestSchemaMetadata(subject).getVersion());
        seen.put("id in context", new Schemas(url + "/contexts/." + subject).client().register("s", other));
        client().deleteConfig(subject);

        seen.put("deleted", client().deleteSubject(subject));
        seen.put("kept", client().getAllVersions(subject, true));
        seen.put("removed", client().deleteSubject(subject, true));
        return seen;
    }

    /** Each step has a new client, so that no cache answers. */
    SchemaRegistryClient client() {
        return new CachedSchemaRegistryClient(url, 10);
    }

    AvroSchema parse(String json) throws Exception {
        var request = RegisterSchemaRequest.fromJson(json);
        return (AvroSchema) client().parseSchema("AVRO", request.getSchema(), request.getReferences()).orElseThrow();
    }

    static int errorCode(Callable<?> request) throws Exception {
        try {
            request.call();
            return 0;
        } catch (RestClientException refusal) {
            return refusal.getErrorCode();
        }
    }

    static void say(Object answer) throws Exception {
        System.out.write(JacksonMapper.INSTANCE.writeValueAsBytes(answer));
        System.out.println();
    }
}
