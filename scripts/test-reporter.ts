/**
 * Node's `spec` reporter, with the reason of each failure at once, and the slowest files before the totals. With
 * `TEST_REPORT=brief`, it only counts passed tests, has one line for each reason to skip, and leaves out the known warnings.
 */
import { relative } from 'node:path'
import { Readable } from 'node:stream'
import { spec, type TestEvent } from 'node:test/reporters'

const filesShown = 10
const testsPerLine = 250
const reasonCharsMax = 500

/**
 * kafkajs sets a timer to minus the current time, and the check of planted bugs uses Node's type stripping. Node's option
 * `--disable-warning` would also hide a negative timeout or an experimental feature of the product.
 */
const knownWarning = /^\(node:\d+\) (?:TimeoutNegativeWarning: -\d{13} |ExperimentalWarning: stripTypeScriptTypes )/
const restOfWarning = /^(?:Timeout duration was set to 1\.|\(Use `node --trace-warnings )/

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<unknown> {
  const { TEST_REPORT } = process.env
  const all = withSlowest(withReasons(events))
  yield* Readable.from(
    TEST_REPORT === 'brief' ? withoutPassed(withSkipsCounted(withoutKnownWarnings(all))) : all,
  ).compose(new spec())
}

const printed = (message: string): TestEvent => ({ type: 'test:stdout', data: { file: '', message } })

async function* withoutPassed(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  const titles: string[] = []
  let passed = 0
  for await (const event of events) {
    if (event.type === 'test:start') titles.splice(event.data.nesting, titles.length, event.data.name)
    else if (event.type === 'test:pass' && !event.data.todo) {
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

async function* withSkipsCounted(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  const skipped = new Map<string, number>()
  for await (const event of events) {
    if (event.type === 'test:pass' && event.data.skip) {
      const reason = event.data.skip === true ? 'no reason given' : event.data.skip
      skipped.set(reason, (skipped.get(reason) ?? 0) + 1)
      continue
    }
    if (event.type === 'test:plan' && event.data.nesting === 0)
      for (const [reason, count] of skipped) yield printed(`${count} skipped: ${reason}\n`)
    yield event
  }
}

async function* withoutKnownWarnings(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  const filesInWarning = new Set<string>()
  for await (const event of events) {
    if (event.type === 'test:stderr') {
      const { file, message } = event.data
      if (knownWarning.test(message) || (filesInWarning.has(file) && restOfWarning.test(message))) {
        filesInWarning.add(file)
        continue
      }
      filesInWarning.delete(file)
    }
    yield event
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
