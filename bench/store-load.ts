/**
 * What a store and the machine have to do for a broker's uploads and readers, without the broker: a bare loop of the same gets and puts at the
 * same pace, until its input ends. Prints a line when it begins, and then how many bytes it got.
 *
 *   store-load.ts STORE-URL GOT-BYTES-PER-SECOND PUT-BYTES-PER-SECOND PUT-BYTES
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { crc32cOfRope, ropeOf } from '../src/base/rope.ts'
import { type ObjectStore, pagesOf } from '../src/io/object-store.ts'
import { openStore } from '../src/platform/store/open.ts'

const getBytes = 8 << 20
const pieces = Array.from({ length: 8 }, () => getBytes / 8)

const [url = '', ...figures] = process.argv.slice(2)
const [gotPerSecond, putPerSecond, putBytes] = figures.map(Number) as [number, number, number]
const store = (await openStore(url, process.env)) as ObjectStore
const gets: { readonly key: string; readonly from: number }[] = []
for await (const { entries } of pagesOf(store, '')) {
  for (const { key, size } of entries)
    for (let from = 0; from + getBytes <= size; from += getBytes) gets.push({ key, from })
}
const body = ropeOf(Buffer.alloc(putBytes, 'x'))
const sum = crc32cOfRope(body, 0, body.length)
let got = 0
console.log('ready')
process.stdin.resume().on('end', () => {
  console.log(got)
  process.exit()
})

async function every(intervalMs: number, firstMs: number, work: (count: number) => Promise<unknown>): Promise<never> {
  const beganMs = performance.now() + firstMs
  for (let count = 0; ; count++) {
    await sleep(Math.max(beganMs + count * intervalMs - performance.now(), 0))
    await work(count)
  }
}

const putMs = (putBytes / putPerSecond) * 1000
await Promise.all([
  every((getBytes / gotPerSecond) * 1000, 0, async count => {
    const { key, from } = gets[count % gets.length] as (typeof gets)[number]
    const { bytes, memory = [] } = await store.get(key, { from, length: getBytes, pieces })
    got += bytes.length
    for (const piece of memory) piece.release()
  }),
  every(putMs, putMs / 2, () => store.put('bare/object', body, sum, false)),
])
