/** `tidelog apply` against real brokers. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { allNodes } from '../../src/cli/client/all-nodes.ts'
import { Cli } from '../support/cli.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { cliAt, site, waitMs } from '../support/three-founders.ts'
import { steadyPort, Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import { blocksOf } from './page.ts'

const admin = 'admin:admin-pass'
const secured = { env: { TIDELOG_FIRST_USER: admin } }
const passwords = { SHOP_PASSWORD: 'shöp, pass=1', OTHER: 'other-pass' }
const shop = `shop:${passwords.SHOP_PASSWORD}`
const example = readFileSync(join(root, 'deploy/apply/shop.yaml'), 'utf8')

async function started(options: Partial<TidelogOptions> = {}) {
  const stack = new AsyncDisposableStack()
  const { path } = stack.use(await tempDir())
  const broker = stack.use(await Tidelog.start({ dataDir: join(path, 'data'), ...options }))
  const as = (user: string) => new Cli(broker.address, { ...passwords, TIDELOG_CLIENT_USER: user })
  return Object.assign(stack, { path, as })
}

const apply = (cli: Cli, text: string, ...flags: string[]) => cli.text(['apply', '-', ...flags], text)

async function refusal(cli: Cli, text: string, ...flags: string[]): Promise<string> {
  const { code, stdout, stderr } = await cli.run(['apply', '-', ...flags], text)
  assert.ok(code !== 0 && stdout === '', `${code} ${stdout}`)
  return stderr
}

test('`tidelog apply` previews and applies the documented example, and a second run changes nothing', async () => {
  assert.equal(blocksOf('docs/apply.md')[0]?.text.trim(), example.trim())
  await using broker = await started(secured)
  const cli = broker.as(admin)
  const expected = `+ topic orders: partitions=6, retention.ms=2592000000
+ quota user=shop: producer_byte_rate=1048576
+ user shop
+ acl User:shop: allow read on topic orders
+ acl User:shop: allow write on topic orders
+ acl User:shop: allow read on group shop-…
`
  assert.equal(await apply(cli, example, '--dry-run'), expected)
  assert.equal(await apply(cli, example), expected)
  const other = `
topics: [{ name: orders, configs: { segment.ms: 604800000 } }]
quotas: [{ user: shop, configs: { request_percentage: 99.5 } }, { ip: <default>, configs: { connection_creation_rate: 999 } }]`
  assert.match(await apply(cli, other), /^~ topic orders: segment.ms 604800000 \(default\) -> 604800000\n\+ quota/)
  for (const text of [example, other]) assert.equal(await apply(cli, text), '')
  await broker.as(shop).text(['produce', 'orders'], 'one\n')
  assert.equal(await broker.as(shop).text(['consume', 'orders', '--group', 'shop-1', '-n', '1']), 'one\n')
  assert.match(await refusal(broker.as(shop), example), /line 2: .*AUTHORIZATION_FAILED/)
})

test('`tidelog apply` changes nothing unless the whole file is valid and --allow names each risky change', async () => {
  await using broker = await started({ ...secured, set: { 'allow.everyone.if.no.acl.found': 'true' } })
  const cli = broker.as(admin)
  assert.match(await refusal(cli, example), /line 8: .*open to all so far; this needs --allow less-access/)
  await apply(cli, example, '--allow', 'less-access')
  const wrong = `topics:
- name: fine
- { name: orders, partitions: 5 }
- { name: wide, replicationFactor: 3 }
- { name: tiered, configs: { remote.storage.enable: true } }
quotas: [{ ip: nowhere, configs: { connection_creation_rate: 1 } }]`
  assert.match(
    await refusal(cli, wrong),
    /line 3: .*cannot have fewer\n.*line 4: .*factor of 3.*\n.*line 5: .*--store.*\n.*line 6: .*not an IP/,
  )
  const both = `topics:
- { name: orders, partitions: 7, configs: { retention.ms: 9, remote.storage.enable: true } }
- { name: wide, replicationFactor: 3 }`
  assert.match(await refusal(cli, both), /--store.*--allow more-partitions.*--allow less-retention.*factor of 3/s)
  const risky = `topics:
- name: fine
- { name: orders, partitions: 7, configs: { retention.bytes: 9, cleanup.policy: compact, tidelog.flush: relaxed } }
users: [{ name: admin, passwordEnv: OTHER }, { name: shop, passwordEnv: OTHER }]
acls: [{ user: a, operations: read, topic: orders }, { user: shop, operations: write, topic: orders, deny: true }]`
  const said = await refusal(cli, risky, '--allow', 'more-partitions')
  const needed = String(said.match(/(?<=--allow )\S+/g))
  assert.equal(needed, 'less-retention,cleanup-policy,less-durability,password-change,password-change,less-access')
  assert.match(await refusal(cli, risky, '--allow', needed), /partitions 6 -> 7; this needs --allow more-partitions/)
  assert.equal(await cli.text(['topic', 'ls', '-o', 'name']), 'orders\n')
  assert.doesNotMatch(said + (await apply(cli, risky, '--allow', needed, '--allow', 'more-partitions')), /other-pass/)
  assert.equal(await apply(broker.as('admin:other-pass'), risky), '')
})

test('`tidelog apply` creates the first user only with --allow first-user, and continues as that user', async () => {
  await using broker = await started()
  const file = join(broker.path, 'all.yaml')
  writeFileSync(join(broker.path, 'admin'), 'admin-pass\r\n')
  writeFileSync(file, example.replace('users:', 'users:\n  - { name: admin, passwordFile: admin }'))
  assert.match(await refusal(broker.as(''), 'acls: [{ user: a, operations: all, cluster: true }]'), /ACLs need a user/)
  assert.match(await refusal(broker.as(''), example), /user shop: a super user.* --allow first-user/)
  await broker.as('').text(['apply', file, '--allow', 'first-user'])
  assert.equal(await broker.as(admin).text(['apply', file]), '')
})

test("`tidelog apply` creates a tenant's first user only with --allow first-user", async () => {
  await using broker = await started(secured)
  await broker.as(admin).text(['tenant', 'add', 'acme'])
  const users = 'users: [{ name: acme/boss, passwordEnv: OTHER }, { name: acme/app, passwordEnv: OTHER }]'
  assert.match(await refusal(broker.as(admin), users), /acme\/boss: the super user of tenant acme.*\n.* 1 problem/)
  await apply(broker.as(admin), users, '--allow', 'first-user')
  const text = `${users}
topics: [{ name: acme.t, replicationFactor: 1 }]
acls: [{ user: acme/app, operations: read, topic: acme.t }]`
  assert.match(await apply(broker.as('acme/boss:other-pass'), text, '--allow', 'less-access'), /^\+ topic .*\n\+ acl /)
  assert.equal(await apply(broker.as('acme/boss:other-pass'), text), '')
})

test('`tidelog apply` reports no password change on a listener without SASL, where it cannot check one', async () => {
  await using broker = await started({
    ...secured,
    set: { listeners: 'PLAINTEXT://127.0.0.1:0', 'super.users': 'User:ANONYMOUS' },
  })
  await apply(broker.as(''), example)
  const { code, stdout, stderr } = await broker.as('').run(['apply', '-'], example)
  assert.deepEqual([code, stdout], [0, ''], stderr)
  assert.match(stderr, /cannot compare the password/)
  assert.match(await apply(broker.as(''), example, '--allow', 'password-change'), /^~ user shop/)
})

test('two concurrent runs of `tidelog apply --wait` wait for the broker to start, and survive its crash', async () => {
  await using dir = await tempDir()
  const options = { dataDir: dir.path, port: await steadyPort() }
  const text = JSON.stringify({ topics: Array.from({ length: 400 }, (_, at) => ({ name: `t${at}`, partitions: 2 })) })
  const runs = [1, 2].map(() => cliAt(options).start(['apply', '-', '--wait', '2m']))
  for (const { child } of runs) child.stdin.end(text)
  await eventually(waitMs, 'waiting runs', () => runs.every(({ stderr }) => stderr.includes('waiting: ')))
  await using first = await Tidelog.start(options)
  await first.logs(/topic created/)
  await first.kill()
  await using second = await Tidelog.start(options)
  for (const run of runs) assert.equal((await run.ended()).code, 0, run.stderr)
  assert.match(second.stderr, /topic created/)
  assert.equal(await apply(cliAt(second), text), '')
})

test('`tidelog apply` compares with the configured replication factor, not the ISR, while a node is down', async () => {
  await using all = await site()
  const cli = cliAt(all.first)
  const file = (factor: number, configs = '') =>
    `topics: [{ name: safe, replicationFactor: ${factor}, configs: { ${configs} } }]`
  await all.third.process.stop()
  await cli.text(['produce', 'safe'], 'more\n')
  await eventually(waitMs, 'two in-sync replicas', async () =>
    (await all.cluster.partitions(1)).some(({ topic, inSync }) => topic === 'safe' && inSync.length === 2),
  )
  // A stopped node stays listed until its lease ends.
  await eventually(waitMs, 'two listed nodes', async () => {
    return (await allNodes([{ host: '127.0.0.1', port: all.first.port }]))?.nodes.length === 2
  })
  assert.equal(await apply(cli, file(3), '--wait', '1m'), '')
  assert.match(await refusal(cli, file(2)), /replicationFactor 3 -> 2; this needs --allow less-durability/)
  assert.match(await refusal(cli, file(2, 'min.insync.replicas: 3')), /stops producers/)
  await apply(cli, file(2), '--allow', 'less-durability')
  assert.match(await refusal(cli, file(3)), /3 replicas need as many running nodes/)
  await all.third.start()
  assert.match(await apply(cli, file(3, 'min.insync.replicas: 3'), '--wait', '1m'), /Factor 2 -> 3\n.*insync/)
})

test('`tidelog apply` batches many topics into few requests, and still reports on each topic in order', async () => {
  await using dir = await tempDir()
  await using broker = await Tidelog.start({ dataDir: dir.path, httpPort: 0 })
  const cli = cliAt(broker)
  const names = Array.from({ length: 300 }, (_, at) => `t${at}`)
  const file = (topic: (at: number) => object) =>
    `topics:\n${names.map((name, at) => `- ${JSON.stringify({ name, ...topic(at) })}\n`).join('')}`
  const tiered = file(at => (at === 7 || at === 260 ? { configs: { 'remote.storage.enable': true } } : {}))
  assert.match(await refusal(cli, tiered), /line 9: topic t7: .*\n.*line 262: topic t260: .*\n.* 2 problems/)
  assert.equal(
    await apply(
      cli,
      file(() => ({})),
    ),
    names.map(name => `+ topic ${name}\n`).join(''),
  )
  const changed = file(() => ({ partitions: 2, configs: { 'segment.ms': 604800000 } }))
  const lines = (await apply(cli, changed, '--allow', 'more-partitions')).match(/(?<=^~ topic )\w+: \w+/gm)
  assert.deepEqual(
    lines,
    names.flatMap(name => [`${name}: segment`, `${name}: partitions`]),
  )
  const metrics = await (await fetch(`http://127.0.0.1:${broker.httpPort}/metrics`)).text()
  const countOf = (api: string) => Number(metrics.match(`tidelog_request_seconds_count{.*api="${api}".*} (\\d+)`)?.[1])
  const apis = ['CreateTopics', 'DescribeConfigs', 'IncrementalAlterConfigs', 'CreatePartitions']
  assert.deepEqual(apis.map(countOf), [6, 2, 4, 4])
})

test('`tidelog apply` accepts topics whose default partition counts together exceed the limit per request', async () => {
  await using broker = await started({ set: { 'num.partitions': '6000' } })
  assert.equal(await apply(broker.as(''), 'topics: [{ name: a }, { name: b }]', '--dry-run'), '+ topic a\n+ topic b\n')
})
