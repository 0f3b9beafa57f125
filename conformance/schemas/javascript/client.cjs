/** The JavaScript registry clients. ../clients.test.ts describes the requests; the argument names the client. */
const { json } = require('node:stream/consumers')
const { promisify } = require('node:util')

const clients = {
  async kafkajs({ url, topic, type, schema, references, value, mayRegister }, record) {
    const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')
    const registry = new SchemaRegistry({ host: url })
    if (record) return registry.decode(record)
    const subject = `${topic}-value`
    // Its lookup sends no references, so such a schema is found by registering it again.
    const id =
      mayRegister || references.length > 0
        ? (await registry.register({ type, schema, references }, { subject })).id
        : await registry.getRegistryIdBySchema(subject, { type, schema })
    return registry.encode(id, value)
  },

  async confluent({ url, topic, type, schema, references, descriptors, value, mayRegister }, record) {
    const confluent = require('@confluentinc/schemaregistry')
    const client = new confluent.SchemaRegistryClient({ baseURLs: [url] })
    const prefix = { AVRO: 'Avro', JSON: 'Json', PROTOBUF: 'Protobuf' }[type]
    const serde = (role, config) =>
      new confluent[prefix + role](client, confluent.SerdeType.VALUE, { validate: true, ...config })
    if (record) return serde('Deserializer').deserialize(topic, record)
    if (type !== 'PROTOBUF') {
      const id = await client[mayRegister ? 'register' : 'getId'](`${topic}-value`, {
        schemaType: type,
        schema,
        references,
      })
      return serde('Serializer', { useSchemaId: id }).serialize(topic, value)
    }
    const { createFileRegistry, fromBinary, fromJson } = require('@bufbuild/protobuf')
    const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
    const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, 'base64')))
    const message = fromJson(registry.getMessage(`${topic}.Order`), value)
    return serde('Serializer', { autoRegisterSchemas: mayRegister, registry }).serialize(topic, message)
  },

  async platformatic({ url, topic }, record) {
    const { ConfluentSchemaRegistry } = await import('@platformatic/kafka')
    const registry = new ConfluentSchemaRegistry({ url, protobufTypeMapper: () => `${topic}.Order` })
    await promisify(registry.getBeforeDeserializationHook())(record, 'value', { topic })
    return registry.getDeserializers().value(record, new Map(), { topic })
  },
}

json(process.stdin).then(async requests => {
  for (const request of requests) {
    const response = await clients[process.argv[2]](
      request,
      request.record && Buffer.from(request.record, 'base64'),
    ).then(
      result => ({ result: request.record ? result : result.toString('base64') }),
      error => ({ error: `${error.status} ${error.message}` }),
    )
    console.log(JSON.stringify(response, (key, value) => (key === '$typeName' ? undefined : value)))
  }
})
