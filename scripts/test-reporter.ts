/**
 * Node's `spec` reporter, with the reason of each failure at once, and the slowest files before the totals. With
 * `TEST_REPORT=brief`, it only counts passed tests.
 */
import { relative } from 'node:path'
import { Readable } from 'node:stream'
import { spec, type TestEvent } from 'node:test/reporters'

const filesShown = 10
const testsPerLine = 250
const reasonCharsMax = 500

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<unknown> {
  const { TEST_REPORT } = process.env
  const all = withSlowest(withReasons(events))
  yield* Readable.from(TEST_REPORT === 'brief' ? withoutPassed(all) : all).compose(new spec())
}

const printed = (message: string): TestEvent => ({ type: 'test:stdout', data: { file: '', message } })

async function* withoutPassed(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  const titles: string[] = []
  let passed = 0
  for await (const event of events) {
    if (event.type === 'test:start') titles.splice(event.data.nesting, titles.length, event.data.name)
    else if (event.type === 'test:pass' && !event.data.skip && !event.data.todo) {
      if (event.data.details.type !== 'suite' && ++passed % testsPerLine === 0)
        yield printed(`${passed} tests passed, up to ${relative('.', event.data.file ?? '')}\n`)
    } else if (event.type === 'test:pass' || event.type === 'test:fail') {
      const name = [...titles.slice(0, event.data.nesting), event.data.name].join(' > ')
      const data = { ...event.data, nesting: 0, name }
      yield { type: 'test:start', data }
      yield { ...event, data } as TestEvent
    } else if (event.type !== 'test:diagnostic' || event.data.file === undefined) yield event
  }
}

/** `spec` gives the reasons only at the end, which a suite that runs out of time does not reach. */
async function* withReasons(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  for await (const event of events) {
    yield event
    if (event.type !== 'test:fail' || event.data.details.type === 'suite' || event.data.todo) continue
    yield printed(`    because: ${event.data.details.error.message.slice(0, reasonCharsMax)}\n`)
  }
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
    yield printed(`\nThe slowest files:\n${lines.join('')}\n`)
  }
}
