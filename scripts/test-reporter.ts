/** Node's `spec` reporter, with the slowest files before the totals. */
import { relative } from 'node:path'
import { Readable } from 'node:stream'
import { spec, type TestEvent } from 'node:test/reporters'

const filesShown = 10

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<unknown> {
  yield* Readable.from(withSlowest(events)).compose(new spec())
}

async function* withSlowest(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  const tookMs = new Map<string, number>()
  for await (const event of events) {
    yield event
    if ((event.type === 'test:pass' || event.type === 'test:fail') && event.data.nesting === 0) {
      const file = relative('.', event.data.file ?? '')
      tookMs.set(file, (tookMs.get(file) ?? 0) + event.data.details.duration_ms)
    }
    if (event.type !== 'test:plan' || event.data.nesting > 0 || tookMs.size < 2) continue
    const slowest = [...tookMs].sort(([, a], [, b]) => b - a).slice(0, filesShown)
    const lines = slowest.map(([file, ms]) => `${(ms / 1000).toFixed(1).padStart(7)} s  ${file}\n`)
    yield { type: 'test:stdout', data: { file: '', message: `\nThe slowest files:\n${lines.join('')}\n` } }
  }
}
