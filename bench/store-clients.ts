/**
 * The CPU time that the clients of S3 and of Azure use for a MB. Run: `node bench/store-clients.ts [--rounds N]`.
 *
 * Both talk to the same minimal server in another process, without TLS, so that only the clients differ. MD5 alone is
 * measured beside them, because only Azure's puts need it.
 */
import { fork } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { parseArgs } from 'node:util'
import { crc32c } from '../src/base/crc32c.ts'
import { ropeOf } from '../src/base/rope.ts'
import type { ObjectStore } from '../src/io/object-store.ts'
import { openStore } from '../src/platform/store/open.ts'

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '5' }, serve: { type: 'boolean' } } })
const bytes = randomBytes(8 << 20)
const getBytes = 1 << 20
const roundBytes = 12 * bytes.length

if (values.serve) serve()
else await compare()

function serve(): void {
  const headers = { 'content-range': `bytes 0-${getBytes - 1}/${bytes.length}`, 'content-length': getBytes }
  const server = createServer((request, response) => {
    if (request.method === 'GET') response.writeHead(206, headers).end(bytes.subarray(0, getBytes))
    else request.resume().on('end', () => response.end())
  }).listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port))
  process.on('disconnect', () => process.exit())
}

async function compare(): Promise<void> {
  const server = fork(import.meta.filename, ['--serve'])
  const [port] = await once(server, 'message')
  const environment = { AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'b', AZURE_STORAGE_KEY: 'AAAA' }
  const sum = crc32c(bytes)
  const loads = [
    load('MD5 and CRC-32C alone', bytes.length, async () => [createHash('md5').update(bytes).digest(), crc32c(bytes)]),
  ]
  for (const [name, url] of Object.entries({ S3: 's3://tide', Azure: 'azure://tide/logs' })) {
    const store = (await openStore(`${url}?endpoint=http://127.0.0.1:${port}`, environment)) as ObjectStore
    const get = async () => {
      const { memory = [] } = await store.get('a', { from: 0, length: getBytes, pieces: [getBytes] })
      for (const piece of memory) piece.release()
    }
    loads.push(
      load(`${name}, puts of 8 MiB`, bytes.length, () => store.put('a', ropeOf(bytes), sum, false)),
      load(`${name}, gets of 1 MiB`, getBytes, get),
    )
  }
  // The first round warms up.
  for (let round = 0; round <= Number(values.rounds); round++) {
    for (const { eachBytes, work, costs } of loads) {
      const before = process.cpuUsage()
      for (let done = 0; done < roundBytes; done += eachBytes) await work()
      const { user, system } = process.cpuUsage(before)
      if (round > 0) costs.push((user + system) / 1000 / (roundBytes / 1e6))
    }
  }
  for (const { name, costs } of loads)
    console.log(`${name}: ${costs.sort((a, b) => a - b)[costs.length >> 1]?.toFixed(2)} ms of CPU time per MB`)
  server.disconnect()
}

function load(name: string, eachBytes: number, work: () => Promise<unknown>) {
  return { name, eachBytes, work, costs: [] as number[] }
}
