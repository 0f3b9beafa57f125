/** The steps of docs/security.md that change the cluster secret and the first password, and logins from mounted files. */
import assert from 'node:assert/strict'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { addFlags, cliAt, healthy, numbers, refusalOf, site, waitMs } from '../support/three-founders.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const newSecret = 'another secret, wrapped\nas openssl rand -base64 does\n'

test('an operator rotates the cluster secret by changing its file and doing a rolling restart', async () => {
  await using all = await site()
  const file = join(all.path, 'secret')
  const old = join(all.path, 'old')
  await copyFile(file, old)
  await writeFile(file, '')
  await all.first.process.logs(/keeping the cluster secret/)
  await writeFile(file, newSecret)
  for (const node of all.cluster.nodes) await node.process.logs(/read a new cluster secret/)
  // The new file has not reached this node's machine yet.
  const { flags = [] } = all.second.options
  await all.second.restart({ flags: [...flags, '--cluster-secret-file', old] })
  await healthy(all.second)
  addFlags(all.second, '--cluster-secret-file', file)
  for (const [index, node] of [all.second, all.third, all.first].entries()) {
    await node.restart()
    await healthy(node)
    await cliAt(node).text(['produce', 'safe'], numbers(50 + index, 51 + index))
  }
  assert.equal(await cliAt(all.first).text(['consume', 'safe']), numbers(0, 53))
  await all.second.process.stop()
  addFlags(all.second, '--cluster-secret-file', old)
  assert.match(await refusalOf(all.second.spawn()), /another cluster secret/)
})

test('an operator rotates the cluster secret with two rolling restarts if its file cannot be changed', async () => {
  await using all = await site()
  await writeFile(join(all.path, 'new'), newSecret)
  for (const node of all.cluster.nodes) addFlags(node, '--cluster-secret-file', join(all.path, 'new'))
  for (const env of [{ TIDELOG_OLD_CLUSTER_SECRET_FILE: join(all.path, 'secret') }, {}]) {
    for (const node of all.cluster.nodes) {
      await node.restart({ env })
      await healthy(node)
    }
  }
  assert.doesNotMatch(all.cluster.nodes.map(({ said }) => said).join(), /another cluster secret/)
})

test('health reports a node with the old cluster secret, and updating its file repairs the cluster', async () => {
  await using all = await site()
  const file = join(all.path, 'secret')
  const own = join(all.path, 'own')
  await copyFile(file, own)
  addFlags(all.third, '--cluster-secret-file', own)
  await all.third.restart()
  await writeFile(file, newSecret)
  await all.second.process.logs(/read a new cluster secret/)
  await all.first.process.stop()
  const restarted = all.first.spawn()
  const isNamed = async () => /another cluster secret/.test((await cliAt(all.second).run(['cluster', 'health'])).stdout)
  await eventually(waitMs, 'the cause in the report of a third node', isNamed)
  assert.match((await cliAt(all.third).run(['cluster', 'health'])).stdout, /metadata survives the loss of: 0 nodes/)
  await writeFile(own, `\ufeff${newSecret.replaceAll('\n', '\r\n')}`, 'utf16le')
  await restarted.ready()
  await healthy(all.first)
})

test("the CLI logs in with the first user's file, and explains that editing it changes no password", async () => {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const file = join(dir.path, 'first-user')
  await writeFile(file, '\ufeffadmin:first: pass\r\n')
  const env = { TIDELOG_FIRST_USER_FILE: file, TIDELOG_CLIENT_USER_FILE: file, TIDELOG_CLIENT_TLS_CA: authority.caFile }
  const options = { dataDir: join(dir.path, 'data'), flags: tlsFlags(await authority.files('node')), env, httpPort: 0 }
  const cliOf = ({ port }: Tidelog, more = {}) => new Cli(`localhost:${port}`, { ...env, ...more })
  await using first = await Tidelog.start(options)
  assert.match(await cliOf(first).text(['cluster', 'health']), /^healthy/)
  const otherCa = (await TestAuthority.make(dir.path, 'other')).caFile
  await writeFile(join(dir.path, 'client'), `security.protocol=SSL\nssl.ca.location=${authority.caFile}`)
  const withoutLogin = [{ TIDELOG_CLIENT_USER_FILE: '' }, { TIDELOG_CLIENT_CONFIG: join(dir.path, 'client') }]
  for (const more of withoutLogin)
    assert.match((await cliOf(first, more).run(['topic', 'ls'])).stderr, /authentication/)
  assert.match((await cliOf(first, { TIDELOG_CLIENT_TLS_CA: otherCa }).run(['topic', 'ls'])).stderr, /not trusted/)
  const misplaced = await cliOf(first, { TIDELOG_CLIENT_USER_FILE: 'admin:hunter2' }).run(['topic', 'ls'])
  assert.match(misplaced.stderr, /^(?!.*hunter2).*cannot be read/)
  await first.stop()

  await writeFile(file, 'admin:second-pass')
  await using second = await Tidelog.start(options)
  await second.logs(/first user's password is ignored/)
  const refused = await cliOf(second).run(['cluster', 'health'])
  assert.equal(refused.code, 4)
  assert.match(refused.stderr, /'tidelog user password NAME' with TIDELOG_CLIENT_USER=NAME:OLD_PASSWORD/)
  await cliOf(second, { TIDELOG_CLIENT_USER: 'admin:first: pass' }).text(['user', 'password', 'admin'], 'second-pass')
  await second.stop()
  await using third = await Tidelog.start(options)
  await cliOf(third).text(['topic', 'ls'])
  assert.doesNotMatch(first.stderr + third.stderr, /is ignored|not settings/)
  assert.doesNotMatch(second.stderr + refused.stderr, /second-pass/)
})
