/**
 * Clients of the schema registry that evolve the same subjects at any node, and the checks of what they are told. Each
 * schema names the one version that it may follow, so a check against an outdated subject shows in the end.
 */
import type { Prng } from '../../src/base/prng.ts'
import { type OperationKey, serveRegistry } from '../../src/services/registry/operations.ts'
import { KafkaClient, orNull } from './kafka-client.ts'
import type { NodesRun } from './run.ts'

interface Version {
  readonly subject: string
  readonly id: number
  readonly schema: string
}

const subjects = ['a-value', 'b-value']
const recoveryMs = 45_000
const nameOf = (schema = 'none') => schema.split(' ')[0]

export class Registrars {
  /** Set while a scenario loses metadata on purpose. Ids must stay unique even then. */
  isLosing = false
  readonly #run: NodesRun
  readonly #client: KafkaClient
  readonly #meanings = new Map<number, string>()
  /** The ids that a client was told, and may have written records with. */
  readonly #promised = new Set<number>()
  #serial = 0
  #isOver = false

  constructor(run: NodesRun) {
    this.#run = run
    this.#client = new KafkaClient(run)
  }

  begin(): void {
    for (let client = 0; client < 4; client++) {
      this.#run.spawn(async prng => {
        for (; !this.#isOver; await this.#run.sleep(prng.pick([5, 400]) * prng.float()))
          await (client === 0 ? this.#read(prng) : prng.chance(0.8) ? this.#evolve(prng) : this.#addAndDelete())
      })
    }
  }

  async mustRegister(): Promise<void> {
    const { size } = this.#meanings
    if ((await this.#run.until(() => this.#meanings.size > size + 5, recoveryMs)) || this.#run.isBroken) return
    this.#run.broken('registry stands still', 'no schema is registered')
  }

  async finish(): Promise<void> {
    const run = this.#run
    await this.mustRegister()
    this.#isOver = true
    const promised = [...this.#promised]
    const list = async (): Promise<Version[]> => (await this.#ask<Version[]>('GET /schemas', {})) ?? list()
    const all = (await run.complete(list(), recoveryMs))?.value ?? []
    if (run.isBroken) return
    const lost = promised.find(id => !all.some(one => one.id === id))
    if (lost !== undefined) run.broken('schema lost', `id ${lost}`)
    for (const [index, { subject, id, schema }] of all.entries()) {
      this.#note(id, schema, false)
      const before = all[index - 1]
      if (before?.subject === subject && !schema.endsWith(` after ${nameOf(before.schema)}`))
        run.broken('incompatible version', `${subject}: '${schema}' follows '${before.schema}'`)
    }
    run.count('schemas', this.#meanings.size)
  }

  async #read(prng: Prng, subject = prng.pick(subjects)): Promise<Version | null> {
    const wasSafe = !this.isLosing
    const latest = await this.#ask<Version>('GET /subjects/:subject/versions/:version', { subject, version: -1 })
    if (latest !== null) this.#note(latest.id, latest.schema, wasSafe)
    return latest
  }

  async #evolve(prng: Prng): Promise<void> {
    const subject = prng.pick(subjects)
    const schema = `s${this.#serial++} after ${nameOf((await this.#read(prng, subject))?.schema)}`
    const id = await this.#register(subject, schema, !this.isLosing)
    if (id === null) return
    const found = await this.#ask<Version>('GET /schemas/ids/:id', { id }, {}, () => {
      if (this.#promised.has(id)) this.#run.broken('schema lost', `a node says that id ${id} does not exist`)
    })
    if (found !== null) this.#note(id, found.schema, false)
  }

  async #addAndDelete(): Promise<void> {
    const subject = `brief-${this.#serial++}`
    await this.#register(subject, subject, false)
    for (const permanent of [false, true]) await this.#ask('DELETE /subjects/:subject', { subject, permanent })
  }

  async #register(subject: string, schema: string, isKept: boolean): Promise<number | null> {
    const added = await this.#ask<Version>('POST /subjects/:subject/versions', { subject }, { schema })
    if (added !== null) this.#note(added.id, schema, isKept)
    return added?.id ?? null
  }

  #note(id: number, schema: string, isKept: boolean): void {
    const known = this.#meanings.get(id) ?? schema
    if (known !== schema) this.#run.broken('id with two schemas', `id ${id} is '${known}' and '${schema}'`)
    this.#meanings.set(id, schema)
    if (isKept && !this.isLosing) this.#promised.add(id)
  }

  async #ask<T>(key: OperationKey, given: object, body = {}, onUnknown = () => {}): Promise<T | null> {
    const client = this.#client
    const response = await orNull(
      client.visit(client.anyNode(), 'registry', broker =>
        serveRegistry(broker.gateway('User:simulated'), key, given, body),
      ),
    )
    if (response === null) return null
    if ('result' in response) return response.result as T
    if (response.code === 40403) onUnknown()
    if (response.code === 409) this.#run.count('schemas refused')
    return null
  }
}
