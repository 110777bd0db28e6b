// Driver of @kafkajs/confluent-schema-registry (see ../README.md).

const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')

const [name, host, ...parameters] = process.argv.slice(2)
// Each step has a new client, so that no cache answers.
const client = () => new SchemaRegistry({ host })

const commands = {
  async encode(subject, request, value) {
    const { schemaType: type, schema, references } = JSON.parse(request)
    await client().register({ type, schema, references }, { subject })
    const bytes = await client().encode(await client().getLatestSchemaId(subject), JSON.parse(value))
    return { hex: bytes.toString('hex') }
  },

  async decode(hex) {
    return { value: await client().decode(Buffer.from(hex, 'hex')) }
  },
}

commands[name](...parameters).then(
  (answer) => console.log(JSON.stringify(answer)),
  (error) => {
    console.log(JSON.stringify({ error: `${error.name}: ${error.message}` }))
    process.exit(1)
  },
)
