import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { readSettings } from './settings.ts'

type Texts = Readonly<Record<string, string>>

/** A file whose text is `EACCES` cannot be read. */
function read(files: Texts, environment: Texts = { TIDELOG_CONFIG: 'server.properties' }) {
  const readFile = (path: string) => {
    const text = files[path] ?? 'ENOENT'
    if (/^E[A-Z]+$/.test(text)) throw Object.assign(new Error(text), { code: text })
    return Buffer.from(text)
  }
  const { settings, warnings } = readSettings({ flags: new Map(), environment, readFile })
  return { dataDir: settings.dataDir, warnings: warnings.join('\n') }
}

describe("Kafka's log.dirs", () => {
  const onVolume = { 'server.properties': 'log.dirs=/volume' }

  it('is the data directory of a new broker, and stays that', () => {
    assert.deepEqual(read(onVolume), { dataDir: '/volume', warnings: '' })
    assert.equal(read({ ...onVolume, '/volume/identity': '' }).dataDir, '/volume')
    assert.equal(read({ 'server.properties': 'log.dir=/one' }).dataDir, '/one')
    assert.equal(read({ 'server.properties': 'log.dirs=/volume/,\nlog.dir=/one' }).dataDir, '/volume')
  })

  it('yields to a chosen data directory, with a warning', () => {
    const { dataDir, warnings } = read({ 'server.properties': 'data-dir=./data\nlog.dirs=/a,/b' })
    assert.equal(dataDir, './data')
    assert.match(warnings, /^log\.dirs in .*: not used, because --data-dir is set/)
  })

  it('does not move an existing broker, also if its directory is incomplete or unreadable', () => {
    for (const existing of [{ 'data/identity': '' }, { 'data/topics': 'EISDIR' }, { 'data/identity': 'EACCES' }]) {
      const { dataDir, warnings } = read({ ...onVolume, ...existing, '/volume/identity': 'EACCES' })
      assert.equal(dataDir, './data')
      assert.match(warnings, /an existing broker does not move/)
    }
    assert.equal(read({ 'server.properties': 'log.dirs=/a,/b', 'data/identity': '' }).dataDir, './data')
  })

  it("is refused if it and the default directory both have a broker's data", () => {
    assert.throws(
      () => read({ ...onVolume, 'data/identity': '', '/volume/identity': '' }),
      /choose one with --data-dir/,
    )
  })

  it('is refused if it lists several folders', () => {
    assert.throws(() => read({ 'server.properties': 'log.dirs=/a, /b' }), /one data directory.*repeat --data-dir/)
  })

  it("is passed over if it is one of Kafka's sample paths", () => {
    for (const path of ['/tmp/kafka-logs', '/tmp/kraft-broker-logs/', '/tmp/kafka-logs-2'])
      assert.equal(read({ 'server.properties': `log.dirs=${path}` }).dataDir, './data')
    assert.equal(read({ 'server.properties': 'log.dirs=/tmp/mine' }).dataDir, '/tmp/mine')
  })
})

describe('KAFKA_LOG_DIRS in the container image', () => {
  const image = { TIDELOG_READS_KAFKA_VARIABLES: 'true', TIDELOG_CONFIG: 'image.conf' }
  const mounts = [
    '/ overlay',
    '/var/lib/tidelog ext4',
    '/var/lib/kafka ext4',
    '/tmp ext4',
    '/tmp/kafka-logs ext4',
    '/run tmpfs',
  ]
  const files = {
    'image.conf': 'data-dir=/var/lib/tidelog',
    '/proc/self/mountinfo': mounts.map(mount => `2 1 8:0 / ${mount.replace(' ', ' rw - ')} /dev/a rw`).join('\n'),
  }
  const dataDirWith = (path: string, environment: Texts = {}, more: Texts = {}) =>
    read({ ...files, ...more }, { ...image, KAFKA_LOG_DIRS: path, ...environment }).dataDir

  it("replaces the image's default if it is on a mounted volume", () => {
    for (const path of ['/var/lib/kafka/data', '/tmp/kafka-logs']) assert.equal(dataDirWith(path), path)
  })

  it('is passed over elsewhere, so that the volume at /var/lib/tidelog gets the data', () => {
    for (const path of ['/var/lib/kafka-logs', '/tmp/kraft-combined-logs', '/run/kafka', '/a,/b'])
      assert.equal(dataDirWith(path), '/var/lib/tidelog')
  })

  it('yields to TIDELOG_DATA_DIR and to an existing broker', () => {
    assert.equal(dataDirWith('/var/lib/kafka', { TIDELOG_DATA_DIR: '/var/lib/tidelog' }), '/var/lib/tidelog')
    assert.equal(dataDirWith('/var/lib/kafka', {}, { '/var/lib/tidelog/identity': '' }), '/var/lib/tidelog')
  })
})
