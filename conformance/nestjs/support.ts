/** What the tests of `tidelog-nestjs` share. test/packages/nestjs.test.ts compiles and runs this folder. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { TestContext } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { Logger } from '@nestjs/common'
import { type EmbeddedBroker, startBroker } from 'tidelog'

/** The errors that Nest's logger has got in the current test. */
export const logged: string[] = []
const ignore = () => {}
export const logger = { log: ignore, warn: ignore, error: (line: unknown) => void logged.push(String(line)) }

const cleanUps: (() => unknown)[] = []
/** The steps run in reverse order when the test ends, so the broker goes last. */
export const atEnd = (step: () => unknown) => void cleanUps.push(step)

export async function brokerFor(t: TestContext, options: Parameters<typeof startBroker>[0] = {}) {
  logged.length = 0
  Logger.overrideLogger(logger)
  const broker = await startBroker({ http: true, ...options })
  atEnd(() => broker.close())
  t.after(async () => {
    for (const step of cleanUps.splice(0).reverse()) await step()
  })
  return broker
}

export async function until(isMet: () => unknown): Promise<void> {
  for (const began = Date.now(); !(await isMet()); await setTimeout(10)) {
    if (Date.now() - began > 60_000) throw new Error(`Still false: ${isMet}. Logged: ${logged.join('\n')}`)
  }
}

export async function valuesOf(broker: EmbeddedBroker, topic: string): Promise<string[]> {
  const values: string[] = []
  for await (const { value } of broker.read(topic)) values.push(String(value))
  return values
}

/** Runs program.ts until it listens. */
export async function startProgram(broker: EmbeddedBroker) {
  const words = [...process.execArgv.filter(word => word.includes('require-module')), 'out/program.js']
  const child = spawn(process.execPath, [...words, broker.bootstrap, `http://${broker.http}`])
  const lines: string[] = []
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', line => lines.push(line))
  const ended = once(child, 'close')
  atEnd(() => child.kill('SIGKILL'))
  await until(() => lines.includes('listening') || child.exitCode !== null)
  if (child.exitCode !== null) throw new Error(lines.join('\n'))
  return { child, lines, ended }
}
