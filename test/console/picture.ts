/**
 * Makes the README's picture: `npm run picture [-- FILE]`. It starts three real nodes, produces records, kills a node in the middle,
 * waits until the cluster is healthy again, and photographs the chain.
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Prng } from '../../src/base/prng.ts'
import type { Chain, Health } from '../../src/server/http/cluster/types.ts'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { json } from '../support/http.ts'
import { eventually } from '../support/waiting.ts'
import { closeBrowser, openConsole } from './browser.ts'

const file = process.argv[2] ?? join(import.meta.dirname, '../../docs/console.webp')
const bytesMax = 200_000
const waitMs = 60_000
const victim = 2

/** `loads`: the records that each partition gets in a round. */
const topics = [
  { name: 'clicks', writer: 'rotate', loads: [170, 130, 150] },
  { name: 'orders', writer: 'sticky', loads: [105, 125, 115, 110, 80, 95] },
]

await using cluster = await LocalCluster.start(['--rack', 'a,b,c'])
const { kafka, http } = cluster.node(1)
const random = new Prng(7)

async function produce(rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    for (const { name, loads } of topics) {
      const records = loads.flatMap((load, partition) =>
        Array.from({ length: load }, () => {
          const value = JSON.stringify({ amount: random.between(1, 500), note: 'x'.repeat(2_000) })
          return { partition, key: `customer-${random.between(1, 1_000)}`, value }
        }),
      )
      const request = {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ records }),
      }
      const url = `http://localhost:${http}/api/v1/topics/${name}/records`
      await eventually(waitMs, 'an acknowledgement', async () => (await fetch(url, request)).ok)
    }
  }
}

for (const { name, writer, loads } of topics) {
  const configs = ['--config', `segment.bytes=${1 << 20}`, '--config', `tidelog.segment.writer=${writer}`]
  const words = ['topic', 'create', name, '--partitions', String(loads.length), ...configs]
  const { code, stderr } = await new Cli(`localhost:${kafka}`).run(words)
  assert.equal(code, 0, stderr)
}
await produce(16)
process.kill(cluster.node(victim).pid, 'SIGSTOP')
await produce(11)
cluster.kill(victim)
await eventually(waitMs, 'the restart', () => cluster.recoveries > 0)
await eventually(waitMs, 'health', async () => (await json<Health>(http, '/api/v1/health')).status === 'healthy', 250)
await eventually(
  waitMs,
  'the return of a partition',
  async () => (await json<Chain>(http, '/api/v1/chain')).nodes.every(({ writes }) => writes > 0),
  250,
)
await produce(11)

try {
  const screen = { viewport: { width: 1440, height: 780 }, deviceScaleFactor: 2, colorScheme: 'dark' } as const
  await using tab = await openConsole(`localhost:${http}`, '/chain?events=changes', screen)
  await tab.page
    .getByText(/^Failover: /)
    .first()
    .waitFor()
  await tab.page.getByRole('grid').waitFor()
  await tab.page.evaluate('document.fonts.ready')
  // Playwright itself writes only PNG and JPEG, which are too large or too blurred at this size.
  const browser = await tab.page.context().newCDPSession(tab.page)
  const clip = { x: 0, y: 0, ...screen.viewport, scale: screen.deviceScaleFactor }
  const { data } = await browser.send('Page.captureScreenshot', { format: 'webp', quality: 85, clip })
  const picture = Buffer.from(data, 'base64')
  assert.ok(
    picture.length < bytesMax,
    `the picture has ${picture.length} bytes, and should have fewer than ${bytesMax}`,
  )
  writeFileSync(file, picture)
  console.log(`${file}: ${picture.length} bytes`)
} finally {
  await closeBrowser()
}
