/**
 * What is wrong with each URL of a connection. A fault that no retry would fix, such as a wrong certificate, fails a
 * call only if all URLs have one. Faults are kept by the kind of request, because a proxy or a node of an earlier
 * release refuses only some kinds.
 */
import { TidelogError } from '../../base/errors.ts'
import { isRetriable } from './transport.ts'

interface Known {
  readonly url: URL
  readonly faults: Map<string, TidelogError>
  hasServed: boolean
  isReported: boolean
}

export class UrlFaults {
  readonly #urls: readonly Known[]

  constructor(urls: readonly URL[]) {
    this.#urls = urls.map(url => ({ url, faults: new Map(), hasServed: false, isReported: false }))
  }

  /** Returns the error for the caller: `fault` itself, or one that makes it try the next URL. */
  failed(index: number, path: string, fault: TidelogError): TidelogError {
    const kind = kindOf(path)
    this.#urls[index]?.faults.set(kind, fault)
    const isLasting = ({ faults }: Known) => faults.has(kind) && !isRetriable(faults.get(kind))
    if (fault.code === 'OVERLOADED' || fault.code === 'TIMED_OUT' || this.#urls.every(isLasting)) return fault
    return new TidelogError('OVERLOADED', fault.message, fault)
  }

  /** Reports the URLs that failed where this one has served, each once until it serves again. */
  served(index: number, path: string, report: (error: unknown) => void): void {
    const own = this.#urls[index] as Known
    for (const [kind, fault] of own.faults) if (isRetriable(fault) || kind === kindOf(path)) own.faults.delete(kind)
    own.hasServed = true
    own.isReported &&= own.faults.size > 0
    for (const other of this.#urls) {
      const fault = other.isReported || other.faults.size === 0 ? undefined : other.faults.get(kindOf(path))
      // A node that has served and now refuses connections is probably restarting.
      if (fault === undefined || (fault.code === 'OVERLOADED' && other.hasServed)) continue
      other.isReported = true
      report(
        new TidelogError(fault.code, `The client uses another URL instead of ${other.url}: ${fault.message}`, fault),
      )
    }
  }
}

const kindOf = (path: string) => path.slice(path.lastIndexOf('/'))
