/** A configuration of Apache Kafka's, as it is: what it means here, and what is said of the rest. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { readSettings } from './settings.ts'

/** What the file that comes with Kafka 4.3 sets. */
const serverProperties = `
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=3
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=100
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
`

function read(file: string, flags: Readonly<Record<string, string>> = {}) {
  const all = Object.entries({ ...flags, config: 'server.properties' })
  return readSettings({
    flags: new Map(all.map(([name, text]) => [name, [text]])),
    environment: {},
    readFile: path => {
      if (path === 'server.properties') return Buffer.from(file)
      throw Object.assign(new Error('no such file'), { code: 'ENOENT' })
    },
  })
}

describe("Kafka's own server.properties", () => {
  it('is accepted without edits, and its supported settings apply', () => {
    const { settings } = read(serverProperties.replaceAll('9092', '19092'))
    const { port, host, dataDir, advertise, broker } = settings
    assert.deepEqual(
      { port, host, dataDir, advertise },
      { port: 19092, host: 'localhost', dataDir: './data', advertise: { host: 'localhost', port: 19092 } },
    )
    assert.equal(broker.settings.partitionsDefault, 3)
    assert.equal(broker.given.get('log.retention.hours'), '100')
  })

  it('causes three warnings: about remote access, log.dirs, and settings without effect', () => {
    const [folders, listeners, unused, ...more] = read(serverProperties).warnings
    assert.match(
      listeners ?? '',
      /^listeners in .*, line 5: only the port 9092 is used; .*--host with --insecure-listen$/,
    )
    assert.match(folders ?? '', /^log\.dirs in .*, line 15: not used, because it is Kafka's sample path; .* \.\/data$/)
    assert.match(unused ?? '', /^settings without effect: .*num\.io\.threads.*process\.roles/)
    assert.deepEqual(more, [])
  })

  it('never exposes the broker to other machines, whatever its listeners say', () => {
    const { settings } = read('listeners=PLAINTEXT://0.0.0.0:1234')
    assert.deepEqual([settings.host, settings.port, settings.insecureListen], ['localhost', 1234, false])
  })

  it("is overridden by tidelog's own options, such as --port", () => {
    const file = 'listeners=PLAINTEXT://a:1\nadvertised.listeners=PLAINTEXT://a:1'
    assert.equal(read(`port=2\n${file}`).settings.port, 2)
    const { settings } = read(file, { port: '3', advertise: 'b:3' })
    assert.deepEqual([settings.port, settings.advertise], [3, { host: 'b', port: 3 }])
    assert.equal(read(serverProperties, { port: '3' }).settings.advertise, null)
  })

  it('with an SSL listener that has no certificate leaves that listener closed, with a warning', () => {
    const file = `listeners=INSIDE://:9092,OUTSIDE://:9094
listener.security.protocol.map=INSIDE:SSL,OUTSIDE:PLAINTEXT
advertised.listeners=INSIDE://a:9092,OUTSIDE://broker.example:9094`
    const { settings, warnings } = read(file)
    const { port, advertise } = settings
    assert.deepEqual({ port, advertise }, { port: 9094, advertise: { host: 'broker.example', port: 9094 } })
    assert.match(warnings[0] ?? '', /^listeners in .*: INSIDE needs a certificate: .*; it stays closed$/)
  })

  it('may set advertised.listeners without setting listeners', () => {
    const { advertise, listeners } = read('advertised.listeners=PLAINTEXT://broker.example:1').settings
    assert.deepEqual({ advertise, listeners }, { advertise: { host: 'broker.example', port: 1 }, listeners: null })
  })

  it('is refused if its only listener is SSL and has no certificate', () => {
    assert.throws(() => read('listeners=SSL://:9093\nnum.partitons=1\nnum.partitions=x'), {
      message:
        /^num\.partitons in .*, line 2 .*listeners in .*, line 1: SSL needs a certificate.* line 3: Invalid value 'x'/,
    })
  })

  it('of older Kafka releases is read too', () => {
    const { warnings } = read('broker.id=0\nzookeeper.connect=localhost:2181\nzookeeper.connection.timeout.ms=18000')
    assert.match(warnings.join(), /^settings without effect: broker\.id, zookeeper\.connect, zookeeper\.connection/)
  })
})
