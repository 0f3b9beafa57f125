/** `underFaults` for a test in another process: each run lasts until that process reports its outcome. */
import type { EmbeddedBroker } from '../../embed/broker.ts'
import { wrongUse } from '../../embed/failure.ts'
import { rerun, type UnderFaultsOptions } from '../../embed/reruns/under-faults.ts'

const neverMs = 2 ** 31 - 1

export class RemoteReruns {
  /** The broker of the run in progress. */
  broker: EmbeddedBroker | null = null
  readonly #ended: Promise<object>
  #begun = Promise.withResolvers<null>()
  #run = Promise.withResolvers<void>()
  #runs = 0
  #isAbandoned = false

  constructor(options: UnderFaultsOptions) {
    if ('timeoutMs' in options)
      throw wrongUse('The server cannot end a test in another process, so timeoutMs is not allowed.')
    const test = (broker: EmbeddedBroker) => {
      if (this.#isAbandoned) throw new Error('the reruns were abandoned')
      this.broker = broker
      this.#runs++
      this.#begun.resolve(null)
      return this.#run.promise
    }
    this.#ended = rerun(test, { ...options, timeoutMs: neverMs }).then(({ report, warnings, failure }) => ({
      report,
      warnings,
      failure: failure && {
        run: Object(failure.error).run ?? null,
        fault: failure.fault,
        explanation: failure.explanation,
      },
    }))
  }

  /** Ends the run in progress, if any. Resolves with null when the next has begun, or else with the result of all. */
  next(failure: { readonly timedOut?: unknown } | null = null): Promise<object | null> {
    if (this.broker !== null) {
      if (failure === null) this.#run.resolve()
      else this.#run.reject({ run: this.#runs, code: failure.timedOut === true ? 'TIMED_OUT' : null })
      this.broker = null
      this.#begun = Promise.withResolvers()
      this.#run = Promise.withResolvers()
    }
    return Promise.race([this.#begun.promise, this.#ended])
  }

  async abandon(): Promise<void> {
    this.#isAbandoned = true
    await this.next({}).catch(() => {})
  }
}
