/** A broker that is started with the variables of Kafka's images, and what it logs of clients that ask for what it does not serve. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const image = { TIDELOG_READS_KAFKA_VARIABLES: 'true', KAFKA_LISTENERS: 'SASL_PLAINTEXT://127.0.0.1:0' }
const plain = 'org.apache.kafka.common.security.plain.PlainLoginModule required'

it('users in an inline JAAS config authenticate, and a changed password applies after a restart', async () => {
  await using dir = await tempDir()
  const start = (users: string) => {
    const env = { ...image, KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG: `${plain} ${users};` }
    return Tidelog.start({ dataDir: join(dir.path, 'data'), env })
  }
  const createAsAda = async (broker: Tidelog, topic: string, password: string) => {
    const file = join(dir.path, 'client.properties')
    const jaas = `${plain} username = "ada" password = "${password}";`
    await writeFile(file, `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${jaas}`)
    return await new Cli(broker.address).run(['topic', 'create', topic, '--client-config', file])
  }
  {
    await using first = await start('user_admin="root" user_ada="old" user_bob="gone"')
    const { code, stderr } = await createAsAda(first, 'a', 'old')
    assert.equal(code, 0, stderr)
    assert.doesNotMatch(first.stderr, /no client can authenticate/)
    await first.stop()
  }
  await using second = await start('user_admin="root" user_ada="new"')
  assert.match((await createAsAda(second, 'b', 'old')).stderr, /Authentication failed/)
  assert.equal((await createAsAda(second, 'b', 'new')).code, 0)
  await second.logs(/not in the JAAS config can still authenticate: bob;/)
})

it('the users of a JAAS file apply only to a cluster that had the file configured at its first start', async () => {
  await using dir = await tempDir()
  const jaas = join(dir.path, 'jaas.conf')
  const client = join(dir.path, 'client.properties')
  const env = { ...image, KAFKA_OPTS: `-Xmx1g -Djava.security.auth.login.config=${jaas}` }
  const createAsAda = async (broker: Tidelog, password: string, topic = password) => {
    const line = `${plain} username="ada" password="${password}";`
    await writeFile(client, `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${line}`)
    return (await new Cli(broker.address).run(['topic', 'create', topic, '--client-config', client])).code
  }
  const fresh = join(dir.path, 'fresh')
  const earlier = join(dir.path, 'earlier')
  for (const options of [image, env]) {
    await using broker = await Tidelog.start({ dataDir: earlier, env: options })
    if (options === env) await broker.logs(/no users are read from the JAAS file .*: it cannot be read/)
    await broker.stop()
  }
  // A new cluster would have no users, and so open HTTP and text listeners.
  await assert.rejects(Tidelog.start({ dataDir: fresh, env }), /JAAS file .* cannot be read.*TIDELOG_FIRST_USER/s)
  for (const password of ['first', 'second']) {
    await writeFile(jaas, `KafkaServer {\n  ${plain}\n  user_admin="root"\n  user_ada="${password}";\n};\n`)
    await using broker = await Tidelog.start({ dataDir: fresh, env })
    assert.equal(await createAsAda(broker, password), 0)
    await broker.stop()
  }
  {
    await using broker = await Tidelog.start({ dataDir: earlier, env })
    await broker.logs(/the JAAS file .* has no effect, because .* KAFKA_SASL_JAAS_CONFIG/)
    await broker.logs(/there are no users/)
  }
  await rm(jaas)
  await using broker = await Tidelog.start({ dataDir: fresh, env })
  assert.equal(await createAsAda(broker, 'second', 'third'), 0, 'the users keep their rights without the file')
})

it('a placeholder that was stored as a password stops working, and health notes a node without the JAAS file', async () => {
  await using dir = await tempDir()
  const [jaas, client, dataDir] = ['jaas.conf', 'client.properties', 'data'].map(name => join(dir.path, name)) as [
    string,
    string,
    string,
  ]
  const placeholder = `\${${'ops.password'}}`
  await writeFile(jaas, `KafkaServer { ${plain} user_ops="${placeholder}"; };`)
  const start = (property: string) =>
    Tidelog.start({
      dataDir,
      httpPort: 0,
      env: { ...image, KAFKA_OPTS: `-Djava.security.auth.login.config=${jaas} ${property}` },
    })
  const run = async (broker: Tidelog, password: string, ...command: string[]) => {
    const line = `${plain} username="ops" password="${password}";`
    await writeFile(client, `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${line}`)
    return await new Cli(broker.address).run([...command, '--client-config', client])
  }
  {
    // Stores the placeholder's text, as release 0.8.0 did.
    await using broker = await start(`-Dops.password=${placeholder}`)
    await broker.stop()
  }
  {
    await using broker = await start('')
    await broker.logs(/no password works for ops/)
    assert.match((await run(broker, placeholder, 'topic', 'ls')).stderr, /Authentication failed/)
    await broker.stop()
  }
  const notesOf = async (broker: Tidelog) => {
    const headers = { authorization: `Basic ${btoa('ops:secret')}` }
    const response = await fetch(`http://127.0.0.1:${broker.httpPort}/api/v1/health`, { headers })
    assert.equal(response.status, 200)
    return response.text()
  }
  {
    await using broker = await start('-Dops.password=secret')
    assert.equal((await run(broker, 'secret', 'topic', 'ls')).code, 0)
    assert.doesNotMatch(await notesOf(broker), /JAAS_FILE_MISSING/)
    await broker.stop()
  }
  await using broker = await Tidelog.start({ dataDir, httpPort: 0, env: image })
  assert.match(await notesOf(broker), /JAAS_FILE_MISSING.*this node has none/)
})

it('the broker warns of a SASL listener without users', async () => {
  await using dir = await tempDir()
  await using broker = await Tidelog.start({ dataDir: dir.path, env: image })
  await broker.logs(/no client can authenticate at the listener SASL_PLAINTEXT: there are no users/)
})

it('an unsupported request is logged once, with the client id, the supported versions and the remedy', async () => {
  await using dir = await tempDir()
  await using broker = await Tidelog.start({ dataDir: dir.path })
  const ask = async (key: number, version: number, clientId: string) => {
    const header = Buffer.alloc(14)
    header.writeInt32BE(10 + clientId.length)
    header.writeInt16BE(key, 4)
    header.writeInt16BE(version, 6)
    header.writeInt16BE(clientId.length, 12)
    const socket = connect(broker.port, 'localhost').resume()
    socket.write(Buffer.concat([header, Buffer.from(clientId)]))
    await once(socket, 'close')
  }
  for (let i = 0; i < 3; i++) await ask(1, 3, 'Telegraf')
  await ask(83, 0, 'orders')
  await broker.logs(/there is no API 83 here, which client 'orders' asked for; see docs\/clients\.md/)
  const lines = broker.stderr.split('\n').filter(line => line.includes("client 'Telegraf'"))
  assert.equal(lines.length, 1)
  assert.match(lines[0] ?? '', /sent Fetch v3, and this broker serves v4 to v18; .*kafka_version/)
})
