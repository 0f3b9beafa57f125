/** `tidelog cluster recover` on real processes, in a cluster with TLS, users and ACLs. */
import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'

it("cluster recover continues with the surviving node's data after two of three disks are lost", async () => {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const flags = tlsFlags(await authority.files('node'), authority)
  const env = { TIDELOG_FIRST_USER: 'admin:open sesame' }
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, flags, env })
  const [first, survivor, third] = cluster.nodes
  assert.ok(first && survivor && third)
  const lost = [first, third]
  const loginOf = async (user: string, password: string) => {
    const path = join(dir.path, `${user}.properties`)
    const trust = 'security.protocol=SASL_SSL\nssl.truststore.location=authority.pem'
    await writeFile(path, `${trust}\nsasl.username=${user}\nsasl.password=${password}\n`)
    return ['--client-config', path]
  }
  const admin = await loginOf('admin', 'open sesame')
  const alice = await loginOf('alice', 'hightide')
  const cli = new Cli(`localhost:${survivor.port}`)
  const records = Array.from({ length: 25 }, (_, i) => `record ${i}\n`).join('')
  await cli.text(['user', 'add', 'alice', ...admin], 'hightide\n')
  await cli.text(['topic', 'create', 'tides', ...admin])
  await cli.text(['produce', 'tides', ...admin], records)
  await cli.text(['cluster', 'health', '--wait', '60s', ...admin])
  const early = await cli.run(['cluster', 'recover', '--accept-data-loss', ...admin])
  assert.equal(early.code, 1)
  assert.match(early.stderr, /the cluster has a controller/)
  const stranger = await loginOf('nobody-known', 'wrong')
  for (const [words, code, text] of [
    [['health', '--http', `localhost:${survivor.httpPort}`, ...alice], 4, /User:alice is not authorised for/],
    [['recover', '--topic', 'none', ...admin], 5, /there is no topic none/],
    [['recover', '--topic', 'tides', '-p', '9', ...admin], 5, /has no partition 9/],
    [['recover', ...stranger], 4, /^tidelog: \S+ the broker rejected the credentials: [^;]*\n$/],
    [['give-up', ...stranger], 4, /the broker rejected the credentials/],
    [['give-up'], 3, /add --client-config FILE/],
  ] as const) {
    const refused = await cli.run(['cluster', ...words])
    assert.equal(refused.code, code, refused.stderr)
    assert.match(refused.stderr, text)
  }

  for (const node of lost) await node.kill()
  await survivor.process.logs(
    /needs 2 of nodes 1, 2 and 3, but nodes 1 and 3 cannot be reached.*cluster recover/,
    60_000,
  )
  assert.match(
    (await cli.run(['cluster', 'health', ...admin])).stderr,
    /nodes 1 and 3 cannot be reached.*cluster recover/,
  )

  // After a kill the users are in the metadata's log only, which the node cannot apply without a majority.
  await survivor.kill()
  const waiting = survivor.spawn()
  await waiting.logs(/cluster recover/, 60_000)
  assert.notEqual((await cli.run(['store', 'sweep', ...admin])).code, 0)
  await waiting.logs(/serves no clients yet/)
  await writeFile(join(dir.path, 'nobody.properties'), 'security.protocol=SSL\nssl.truststore.location=authority.pem\n')
  const anonymous = await cli.run(['cluster', 'recover', '--client-config', join(dir.path, 'nobody.properties')])
  assert.deepEqual([anonymous.code, anonymous.stdout], [3, ''])
  const forbidden = await cli.run(['cluster', 'recover', '--accept-data-loss', ...alice])
  assert.deepEqual([forbidden.code, forbidden.stdout], [4, ''])
  assert.match(forbidden.stderr, /User:alice needs the ALTER operation on the cluster/)

  const plan = await cli.run(['cluster', 'recover', ...admin])
  assert.match(plan.stdout, /Given up for good: the data of nodes 1 and 3/)
  assert.match(plan.stdout, /tides +0 +from 25 +perhaps/)
  assert.match(plan.stderr, /nothing was changed/)
  const done = await cli.json(['cluster', 'recover', '--accept-data-loss', '-o', 'json', ...admin])
  assert.partialDeepStrictEqual(done, { done: true, source: 2, survivors: [2], missingNodes: [1, 3] })
  await waiting.ready()

  // Together they are a majority of the old cluster. One dials the survivor, and one is dialled by it.
  for (const old of lost.map(node => node.spawn())) {
    assert.equal((await old.ended(60_000)).code, 78)
    assert.match(old.stderr, /continued without this data directory.*Do not delete the directory/)
  }
  for (const node of lost) await rm(node.options.dataDir, { recursive: true })
  await Promise.all(lost.map(node => node.start()))
  await cli.text(['cluster', 'health', '--wait', '60s', ...admin])
  await survivor.kill()
  const others = new Cli(`localhost:${first.port}`)
  await others.text(['produce', 'tides', ...admin], 'after\n')
  assert.equal(await others.text(['consume', 'tides', ...admin]), `${records}after\n`)
})
