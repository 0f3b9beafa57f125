/**
 * Carries OpenTelemetry's context from a producer to the handler, in the record's headers. All copies of `@opentelemetry/api` 1.x
 * in a process share one global object, so the client finds the program's propagator there and imports nothing.
 */
import { errorText } from './error-text.ts'

type Headers = Readonly<Record<string, string | Uint8Array | null>>

interface Registered {
  readonly metrics?: object
  readonly context?: {
    active(): unknown
    with<T>(context: unknown, task: () => T): T
  }
  readonly propagation?: {
    inject(context: unknown, carrier: Headers, by: typeof setter): void
    extract(context: unknown, carrier: Headers, by: typeof getter): unknown
  }
  readonly trace?: {
    getTracer(name: string): { startSpan(name: string, options: SpanOptions, parent: unknown): Span }
  }
}

export interface SpanOptions {
  /** OpenTelemetry's numbers: 3 for a producer, and 4 for a consumer. */
  readonly kind: 3 | 4
  readonly attributes: Readonly<Record<string, string | number>>
}

interface Span {
  setStatus(status: { readonly code: number; readonly message: string }): void
  end(): void
}

const registry = Symbol.for('opentelemetry.js.api.1')
export const registered = () => (globalThis as { [registry]?: Registered })[registry]

const setter = {
  set: (carrier: Record<string, string>, name: string, value: string) => Reflect.set(carrier, name, value),
}
const getter = { keys: Object.keys, get: (carrier: Headers, name: string) => carrier[name] ?? undefined }

/** Adds the caller's context to a job's headers. The job's own headers win. */
export function withTraceHeaders(headers: Headers | undefined): Headers | undefined {
  const api = registered()
  if (api?.context === undefined || api.propagation === undefined) return headers
  const carrier = {}
  api.propagation.inject(api.context.active(), carrier, setter)
  return { ...carrier, ...headers }
}

/** Runs `task` in the job's context, or without a job in an empty one. The active context is that of `work()`'s caller. */
export function runInTrace<R>(job: { readonly headers: Headers } | undefined, task: () => R): R {
  const api = registered()
  if (api?.context === undefined) return task()
  return api.context.with(api.propagation?.extract(emptyContext, job?.headers ?? {}, getter) ?? emptyContext, task)
}

/** Whether the program has set up OpenTelemetry. If not, a caller can save the work of preparing headers and spans. */
export const isTracing = (): boolean => registered()?.context !== undefined

const spanKey = Symbol.for('OpenTelemetry Context Key SPAN')
const errorStatus = 2

/** Runs `task` in a child span of the active one, if the program has a tracer. The span ends when the task settles. */
export function runInSpan<R>(name: string, options: SpanOptions, task: () => Promise<R>): Promise<R> {
  const api = registered()
  if (api?.context === undefined || api.trace === undefined) return task()
  const parent = api.context.active() as { setValue(key: symbol, value: Span): unknown }
  const span = api.trace.getTracer('tidelog').startSpan(name, options, parent)
  const running = api.context.with(parent.setValue(spanKey, span), task)
  const onFailure = (error: unknown) => span.setStatus({ code: errorStatus, message: errorText(error) })
  return running.then(undefined, onFailure).then(() => {
    span.end()
    return running
  })
}

/** The global object does not have `ROOT_CONTEXT`, so this implements the API's interface `Context`. */
function contextOf(values: Readonly<Record<symbol, unknown>>): unknown {
  return {
    getValue: (key: symbol) => values[key],
    setValue: (key: symbol, value: unknown) => contextOf({ ...values, [key]: value }),
    deleteValue: (key: symbol) => contextOf({ ...values, [key]: undefined }),
  }
}

const emptyContext = contextOf({})
