/** The calls of `tidelog test-server`: those of the embedded API, with numbers in place of the objects that it returns. */
import { BoundedMap } from '../../base/bounded-map.ts'
import { TidelogError } from '../../base/errors.ts'
import { nearestName } from '../../config/nearest-name.ts'
import { type EmbeddedBroker, startBroker } from '../../embed/broker.ts'
import { type ClusterBroker, startCluster, TestCluster } from '../../embed/cluster/cluster.ts'
import { shown, wrongOption, wrongUse } from '../../embed/failure.ts'
import type { FaultRule } from '../../embed/faults.ts'
import { checkNames, wholeOption } from '../../embed/options.ts'
import { isOffset, type ReadOptions } from '../../embed/reading.ts'
import type { Snapshot } from '../../embed/snapshot.ts'
import { recordJson } from '../consume/format.ts'
import { recordOfJson } from '../produce/record-json.ts'
import { RemoteReruns } from './reruns.ts'

export interface Request {
  readonly call: string
  readonly args: readonly unknown[]
  /** In a cluster, the number of the broker that is to take the call. */
  readonly broker: unknown
}

type Options = Readonly<Record<string, unknown>>
type Target = EmbeddedBroker | TestCluster
type Calls = Readonly<Record<string, (...args: never[]) => unknown>>

/** The methods whose arguments and results are JSON already. */
const plainCalls = {
  both: 'createTopic wipe tlsFor clock.now clock.advance',
  broker: `deleteTopic waitForLag waitForTable addUser removeUser addRule removeRule faults.clear faults.dropConnections`,
  cluster: 'writerOf add remove kill restart partition heal',
}
const handlesMax = 1000
const readOptionNames = new Set(['partition', 'from', 'isolation', 'count', 'timeoutMs'])

export class TestSession implements AsyncDisposable {
  readonly #options: Options
  #own: Target
  #ownOptions: Options
  /** While reruns have its ports, the options that start the server's own broker again. */
  #displaced: Options | null = null
  #reruns: RemoteReruns | null = null
  readonly #handles = new BoundedMap<unknown, { snapshot?: Snapshot; rule?: FaultRule }>(handlesMax)
  #lastHandle = 0

  private constructor(options: Options, target: Target) {
    this.#options = options
    this.#ownOptions = options
    this.#own = target
  }

  static async start(given: Options): Promise<TestSession> {
    const options = { http: true, ...given }
    return new TestSession(options, await start(options))
  }

  get #target(): Target {
    return this.#reruns?.broker ?? this.#own
  }

  get addresses() {
    const target = this.#target
    const { http, text } = this.#brokerOf(undefined)
    const urls =
      http === null ? {} : { schemaRegistry: target.schemaRegistry, catalog: `${target.schemaRegistry}/iceberg` }
    const ofCluster = target instanceof TestCluster && { brokers: target.brokers, oneAddress: target.oneAddress }
    return { bootstrap: target.bootstrap, http, text, ...urls, ...ofCluster }
  }

  async call({ call, args, broker }: Request): Promise<unknown> {
    const target = this.#target
    const isCluster = target instanceof TestCluster
    const one = () => this.#brokerOf(broker)
    if (!isCluster && broker !== undefined) throw wrongUse('Only a call to a cluster can name a broker.')
    const calls: Calls = {
      ...methodsOf(() => target, plainCalls.both),
      ...methodsOf(one, plainCalls.broker),
      ...this.#brokerCalls(one),
      ...(isCluster ? methodsOf(() => target, plainCalls.cluster) : this.#resetCalls(target)),
      ...this.#sessionCalls(),
    }
    if (Object.hasOwn(calls, call)) return calls[call]?.(...(args as never[]))
    const nearest = nearestName(call, Object.keys(calls))
    const hint = nearest === null ? '.' : `; did you mean ${nearest}?`
    throw wrongUse(`A ${isCluster ? 'cluster' : 'single broker'} has no call ${shown(call)}${hint}`)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#reruns?.abandon(), this.#own.close()])
  }

  #sessionCalls(): Calls {
    const step = async (next: ReturnType<RemoteReruns['next']>) =>
      (await next.finally(() => this.#restartOwn())) ?? { run: this.addresses }
    return {
      addresses: () => this.addresses,
      newBroker: async (given: Options = {}) => {
        await this.#reruns?.abandon()
        await this.#restartOwn()
        // A failed start must leave a broker that works, unless the new one needs its ports or its directory.
        const options = merged(this.#options, given)
        if (hasFixedPort(options) || typeof options['storage'] === 'object') await this.#own.close()
        const former = this.#own
        this.#own = await start(options)
        this.#ownOptions = options
        await former.close()
        return this.addresses
      },
      underFaults: async ({ broker = {}, ...options }: Options = {}) => {
        await this.#reruns?.abandon()
        await this.#restartOwn()
        if (broker !== 'current' && (typeof broker !== 'object' || broker === null))
          throw wrongOption(`broker must be the options of a broker, or "current", not ${shown(broker)}.`)
        const ofRuns = broker === 'current' ? null : merged(this.#options, broker as Options)
        const begin = async () => {
          if (ofRuns !== null) await this.#freePortsFor(ofRuns)
          this.#reruns = new RemoteReruns({ ...options, broker: ofRuns ?? (this.#own as EmbeddedBroker) })
          return this.#reruns.next()
        }
        return step(begin())
      },
      endRun: (failure: object | null = null) => {
        if (this.#reruns?.broker == null) throw wrongUse('No run is in progress: call underFaults first.')
        return step(this.#reruns.next(failure))
      },
    }
  }

  async #freePortsFor(run: Options): Promise<void> {
    if (!hasFixedPort(run)) return
    const { bootstrap, http, text } = this.addresses
    const ports = Object.entries({ port: bootstrap, http, text }).flatMap(([name, address]) =>
      address === null ? [] : [[name, Number(address.split(':').at(-1))] as const],
    )
    const isCluster = this.#own instanceof TestCluster
    if (!isCluster && !ports.some(([, port]) => [run['port'], run['http'], run['text']].includes(port))) return
    this.#displaced = { ...this.#ownOptions, ...(!isCluster && Object.fromEntries(ports)) }
    await this.#own.close()
  }

  /** Does nothing while a run is in progress. */
  async #restartOwn(): Promise<void> {
    const options = this.#displaced
    if (options === null || this.#reruns?.broker != null) return
    this.#displaced = null
    this.#own = await start(options)
  }

  #brokerCalls(one: () => ClusterBroker): Calls {
    const rule = (handle: unknown) => this.#handles.get(handle)?.rule ?? unknownHandle('fault', handle)
    return {
      produce: (topic: string, records: unknown, options?: object) =>
        one().produce(
          topic,
          [records].flat().map(record => recordOfJson(record)),
          options,
        ),
      read: (topic: string, options?: Options) => read(one(), topic, options),
      calls: () => one().calls,
      'faults.once': (api: string, fault: object) => this.#keep({ rule: one().faults.once(api, fault) }),
      'faults.always': (api: string, fault: object) => this.#keep({ rule: one().faults.always(api, fault) }),
      'faults.met': (handle: unknown) => rule(handle).met,
      'faults.remove': (handle: unknown) => rule(handle).remove(),
    }
  }

  #resetCalls(broker: EmbeddedBroker): Calls {
    const snapshotOf = (handle: unknown) => this.#handles.get(handle)?.snapshot ?? unknownHandle('snapshot', handle)
    return {
      snapshot: async () => this.#keep({ snapshot: await broker.snapshot() }),
      reset: (handle?: unknown) => broker.reset(handle == null ? undefined : snapshotOf(handle)),
    }
  }

  #keep(kept: { snapshot?: Snapshot; rule?: FaultRule }): number {
    this.#handles.set(++this.#lastHandle, kept)
    return this.#lastHandle
  }

  #brokerOf(number: unknown): ClusterBroker {
    const target = this.#target
    if (!(target instanceof TestCluster)) return target
    return number === undefined ? target.anyBroker() : target.broker(number as number)
  }
}

/** A value of `configs` that is no object stays, so that the broker refuses it. */
function merged(first: Options, second: Options): Options {
  const some = first['configs']
  const more = second['configs']
  const hasBoth = typeof some === 'object' && typeof more === 'object'
  return { ...first, ...second, ...(hasBoth && { configs: { ...some, ...more } }) }
}

const hasFixedPort = ({ port, http, text }: Options) =>
  [port, http, text].some(one => typeof one === 'number' && one > 0)

const start = (options: Options): Promise<Target> =>
  'brokers' in options ? startCluster(options) : startBroker(options)

function methodsOf(owner: () => object, paths: string): Calls {
  const call = (path: string, args: unknown[]) => {
    const names = path.split('.')
    const method = names.pop() as string
    const part = names.reduce(Reflect.get, owner())
    return Reflect.apply(Reflect.get(part, method), part, args)
  }
  return Object.fromEntries(paths.split(' ').map(path => [path, (...args: unknown[]) => call(path, args)]))
}

function unknownHandle(what: string, handle: unknown): never {
  throw wrongUse(
    `There is no ${what} ${shown(handle)}; the server keeps the latest ${handlesMax} snapshots and faults.`,
  )
}

/** With `count`, waits for the topic and for that many records, in place of the option `until`. */
async function read(broker: ClusterBroker, topic: string, options: Options = {}) {
  if ('until' in Object(options)) throw wrongUse('To wait for records, give count in place of until.')
  checkNames(options, readOptionNames, 'read')
  const { count, timeoutMs = 10_000, from = 'earliest', ...rest } = options
  const wanted = count === undefined ? null : wholeOption('count', count as number, 1)
  const waiting = wanted !== null && {
    until: 'never',
    waitForTopic: true,
    signal: AbortSignal.timeout(wholeOption('timeoutMs', timeoutMs as number, 0)),
  }
  const records = []
  for await (const record of broker.read(topic, {
    ...rest,
    from: startOf(from),
    ...waiting,
  } as ReadOptions)) {
    records.push(recordJson({ ...record, headers: record.headers.map(([key, value]) => ({ key, value })) }))
    if (records.length === wanted) break
  }
  if (wanted === null || records.length === wanted) return records
  const state = broker.engine.topicByName(topic) ? `has ${records.length} of ${wanted} records` : 'does not exist'
  throw new TidelogError('TIMED_OUT', `After ${timeoutMs} ms the topic ${topic} ${state}.`)
}

function startOf(from: unknown): ReadOptions['from'] {
  if (from === 'earliest' || from === 'latest' || isOffset(from)) return from
  if (typeof from === 'string' && /^\d{4}-/.test(from) && !Number.isNaN(Date.parse(from))) return new Date(from)
  throw wrongUse(
    `from must be 'earliest', 'latest', an offset or a time such as '2026-01-31T12:00:00Z', not ${shown(from)}.`,
  )
}
