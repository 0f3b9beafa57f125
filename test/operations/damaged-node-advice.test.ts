/** Nodes of a cluster with corrupt metadata. Each test does what the messages advise. */
import assert from 'node:assert/strict'
import { readdir, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { accept, append, create, lastWords, reportOf } from '../support/advice.ts'
import { corruptRaftEntries, flipLastBit, moveFiles } from '../support/damaged-journal.ts'
import { addFlags, cliAt, healthy, numbers, site, waitMs } from '../support/three-founders.ts'
import { eventually } from '../support/waiting.ts'

type Site = Awaited<ReturnType<typeof site>>

describe('a voter that has lost a committed topic to corruption, and runs with one that never had it', () => {
  /** Returns once the health of both names the first node, which has the topic. */
  async function waitForFirst({ first, second, third }: Site): Promise<void> {
    await third.process.stop()
    await reportOf(first.process, ({ status }) => status === 'degraded')
    await create(first.process, 'committed', 1000, [first.nodeId])
    await append(first.process, 'committed', 'acknowledged')
    // A later write proves that the entry was durable, and no torn tail.
    await cliAt(first).text(['produce', 'safe'], numbers(50, 51))
    await Promise.all([first.kill(), second.kill()])
    await corruptRaftEntries(second.options.dataDir, 'committed')
    await second.spawn().logs(/may have lost the newest changes of the metadata/, waitMs)
    await second.kill()
    for (const node of [second, third]) node.spawn()
    const advice =
      /node 2 may have lost the newest metadata .* Start node 1 .* `tidelog cluster recover` .* --accept-data-loss/
    for (const { process } of [second, third]) await process.logs(advice, waitMs)
    for (const { options } of [second, third]) {
      const response = await fetch(`http://127.0.0.1:${options.httpPort}/readyz`)
      assert.match(await response.text(), advice)
    }
  }

  it('waits for the third, and nothing is lost once that is started', async () => {
    await using at = await site()
    await waitForFirst(at)
    await at.first.start()
    await healthy(at.first)
    assert.equal(await cliAt(at.third).text(['consume', 'committed']), 'acknowledged\n')
    assert.equal(await cliAt(at.second).text(['consume', 'safe']), numbers(0, 51))
  })

  it('continues without that topic after `cluster recover`', async () => {
    await using at = await site()
    const { first, second } = at
    await waitForFirst(at)
    await cliAt(second).text(['cluster', 'recover', accept])
    await rename(first.options.dataDir, join(at.path, 'lost'))
    await first.start()
    await healthy(first)
    assert.doesNotMatch(await cliAt(first).text(['topic', 'list']), /committed/)
    // The third node lacks the last record, and the second may count its replica as corrupt.
    assert.ok((await cliAt(first).text(['consume', 'safe'])).startsWith(numbers(0, 50)))
  })
})

it('a node whose metadata or checkpoint is corrupt rejoins with all records once the files are moved away', async () => {
  await using at = await site()
  const { first, second, third } = at
  // The nodes write both files when their journals need room.
  await cliAt(first).text(['topic', 'create', 'bulk'])
  await cliAt(first).text(['produce', 'bulk'], `${'x'.repeat(500_000)}\n`.repeat(60))
  for (const [node, file, advice] of [
    [
      first,
      /^metadata$/,
      /metadata does not match .* move this file and those in journal\/ elsewhere and start with --accept/,
    ],
    [
      second,
      /^checkpoint\.\d+$/,
      /does not match .* move the files checkpoint\.\* and those in journal\/ elsewhere and start/,
    ],
  ] as const) {
    const { dataDir } = node.options
    const names = async () => (await readdir(dataDir)).filter(name => file.test(name))
    await eventually(waitMs, String(file), async () => (await names()).length > 0)
    await node.kill()
    for (const name of await names()) await flipLastBit(join(dataDir, name))
    assert.match(await lastWords(node.spawn()), advice)
    await moveFiles(join(dataDir, 'journal'), `${dataDir}-aside`)
    for (const name of await names()) await rename(join(dataDir, name), join(`${dataDir}-aside`, name))
    addFlags(node, accept)
    await node.start()
    await healthy(node)
  }
  await third.kill()
  await cliAt(first).text(['produce', 'safe'], numbers(50, 51))
  assert.equal(await cliAt(first).text(['consume', 'safe']), numbers(0, 51))
  assert.equal((await cliAt(second).text(['consume', 'bulk'])).length, 60 * 500_001)
})
