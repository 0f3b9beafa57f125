/** Console sessions while real processes go from release 001570d to today's program and back. */
import assert from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { sessionIdOf } from '../../src/security/sessions.ts'
import type { NewSession } from '../../src/server/http/access/types.ts'
import { Machines } from '../support/machines.ts'
import { apiAt, basic } from '../support/openapi.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program } from '../support/tidelog.ts'
import { eventually, slowestMsMax } from '../support/waiting.ts'

const skip = isHistoryMissing('001570d')

test('a login holds at the upgraded nodes, leaves nothing on a disk, and does not prevent a downgrade', {
  skip,
}, async () => {
  await using source = await tempDir()
  await using dir = await tempDir()
  const earlier = { program: programOf('001570d', source.path), under: [process.execPath] }
  const todays = { program, under: [] }
  const env = { TIDELOG_FIRST_USER: 'admin:low water' }
  await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, env })
  Object.assign(cluster.node(3).options, earlier)
  await cluster.startAll()
  const at = (id: number, secret: string) => apiAt(cluster.node(id).httpPort, { authorization: `Session ${secret}` })
  const logIn = async (id: number) => {
    const api = apiAt(cluster.node(id).httpPort, basic('admin', 'low water'))
    return (await api<NewSession>('POST', '/api/v1/session', {})).body.session
  }
  /** A node that has just started responds with 503 at first. */
  const statuses = async (secret: string) => {
    let all: number[] = []
    await eventually(slowestMsMax, 'every node', async () => {
      all = await Promise.all([1, 2, 3].map(async id => (await at(id, secret)('GET', '/api/v1/topics')).status))
      return !all.includes(503)
    })
    return all
  }

  const [atNew, atOld] = [await logIn(1), await logIn(3)]
  assert.deepEqual(await statuses(atNew), [200, 200, 401])
  assert.deepEqual(await statuses(atOld), [401, 401, 200])
  await cluster.node(3).restart(todays)
  await cluster.node(1).restart()
  const kept = await logIn(3)
  assert.deepEqual(await statuses(atNew), [200, 200, 200])
  assert.equal((await at(3, atNew)('DELETE', '/api/v1/session')).status, 200)
  assert.deepEqual(await statuses(atNew), [401, 401, 401])
  await cluster.node(3).restart(earlier)
  assert.deepEqual(await statuses(kept), [200, 200, 401])

  for (const node of cluster.nodes) await node.kill()
  const traces = [atNew, kept].flatMap(secret => [secret, Buffer.from(secret, 'base64url'), sessionIdOf(secret)])
  const files = (await readdir(dir.path, { recursive: true, withFileTypes: true })).filter(one => one.isFile())
  assert.ok(files.some(({ name }) => name.endsWith('.journal')))
  for (const { parentPath, name } of files) {
    const bytes = await readFile(join(parentPath, name))
    assert.ok(!traces.some(trace => bytes.includes(trace)), `${name} has a trace of a session`)
  }
})
