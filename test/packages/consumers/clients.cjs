// The two clients in both formats: what they load is small and needs no package, and a job and a record go through them.
'use strict'

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { isBuiltin } = require('node:module')
const { dirname, join } = require('node:path')
const { pathToFileURL } = require('node:url')

const dist = join(dirname(require.resolve('tidelog/package.json')), 'dist')

function bytesLoadedBy(entry) {
  const files = new Set([entry])
  let bytes = 0
  for (const file of files) {
    const code = readFileSync(join(dist, file), 'utf8')
    bytes += code.length
    for (const [, name] of code.matchAll(/\b(?:from ?|import ?|require\()"([^"]+)"/g)) {
      if (name.startsWith('./')) files.add(name.slice(2))
      else assert.ok(isBuiltin(name), name)
    }
  }
  assert.ok(files.size > 1, `the pattern finds no import of ${entry}`)
  return bytes
}

async function main() {
  const broker = await require('tidelog').startBroker({ http: true })
  for (const entry of ['queue.js', 'queue.cjs']) {
    assert.ok(bytesLoadedBy(entry) < 100_000, `${entry} loads ${bytesLoadedBy(entry)} bytes`)
    const { connect } = await import(pathToFileURL(join(dist, entry)))
    const connection = connect(`http://${broker.http}`)
    const queue = await connection.queue('mail')
    await queue.add({ value: 'hello' })
    console.log(`${entry}: ${await new Promise(resolve => queue.work(job => resolve(job.value)))}`)
    await connection.close()
  }
  for (const entry of ['kafka.js', 'kafka.cjs']) {
    assert.ok(bytesLoadedBy(entry) < 350_000, `${entry} loads ${bytesLoadedBy(entry)} bytes`)
    const { connect, TidelogError } = await import(pathToFileURL(join(dist, entry)))
    assert.equal(TidelogError, require(join(dist, entry.replace('kafka', 'index'))).TidelogError)
    const topic = connect(broker.bootstrap).topic(entry)
    await topic.produce({ value: 'hello' })
    for await (const { value } of topic.read()) console.log(`${entry}: ${value}`)
  }
  await broker.close()
}

main()
