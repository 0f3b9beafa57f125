import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseBrokerConfigs } from '../../config/configs.ts'
import { groupConfigOf, setGroupConfigs } from '../../engine/api/group-configs.ts'
import { apis } from '../../wire/api-keys.ts'
import { errorIn, type TestBroker, testBroker } from '../testing/test-broker.ts'

const offloads = ['consumer', 'share', 'streams'].map(kind => `${kind}.assignor.offload.enable`)
const scopes = [
  [2, 't', 'max.decompressed.message.bytes=9 remote.copy.lag.ms=0 remote.copy.lag.bytes=-1'],
  [4, '', 'max.decompressed.message.bytes=9 log.remote.copy.lag.ms=0 log.remote.copy.lag.bytes=-1'],
  [4, '', 'errors.deadletterqueue.auto.create.topics.enable=true errors.deadletterqueue.topic.name.prefix=dead.'],
  [4, '', offloads.map(name => `group.${name}=false`).join(' ')],
  [32, 'g', offloads.map(name => `${name}=false`).join(' ')],
  [32, 'g', 'streams.assignor.name=sticky streams.rack.aware.assignment.tags=zone streams.num.warmup.replicas=1'],
  [32, 'g', 'streams.acceptable.recovery.lag=5 streams.task.offset.interval.ms=20000'],
] as const

async function alter({ ask }: TestBroker, resourceType: number, resourceName: string, line: string) {
  const [name = '', value = ''] = line.split('=')
  const resources = [{ resourceType, resourceName, configs: [{ name, value, configOperation: 0 }] }]
  return (await ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })).responses[0]
}

async function brokerWith(resourceType: number, resourceName: string, line: string) {
  const broker = await testBroker()
  await broker.storage.add('t', 1)
  const result = await alter(broker, resourceType, resourceName, line)
  assert.equal(errorIn(result), 'NONE', `${line}: ${result?.errorMessage}`)
  return broker
}

test('each config that is new in Kafka 4.4 is accepted', async () => {
  for (const [type, name, lines] of scopes) for (const line of lines.split(' ')) await brokerWith(type, name, line)
})

test('the prefix of dead letter topics can be changed while the broker runs', async () => {
  const { storage } = await brokerWith(4, '', 'errors.deadletterqueue.topic.name.prefix=dead.')
  const deps = { storage, configs: { given: new Map<string, string>() } }
  assert.equal(await setGroupConfigs(deps, 'g', { 'errors.deadletterqueue.topic.name': 'dead.g' }), null)
  assert.equal(groupConfigOf(deps, 'g').share.deadLetters?.requiredPrefix, 'dead.')
})

test('keys for tokens need an expected audience and issuer, unless the allow.unverified configs say otherwise', () => {
  const errorsOf = (configs: Record<string, string>) => {
    const all = Object.entries({ 'jwks.endpoint.url': 'file:///keys', ...configs })
    const parsed = parseBrokerConfigs(all.map(([name, value]) => [`sasl.oauthbearer.${name}`, value]))
    return parsed.ok ? '' : parsed.errors.join(' ')
  }
  assert.match(errorsOf({}), /expected.audience=AUDIENCE.*expected.issuer=ISSUER/)
  assert.match(errorsOf({ 'expected.issuer': 'a' }), /expected.audience/)
  assert.match(errorsOf({ 'expected.audience': 'a', 'allow.unverified.audience': 'true' }), /expected.issuer/)
  assert.equal(errorsOf({ 'expected.audience': 'a', 'expected.issuer': 'b' }), '')
  assert.equal(errorsOf({ 'allow.unverified.audience': 'TRUE', 'allow.unverified.issuer': 'true' }), '')
})
