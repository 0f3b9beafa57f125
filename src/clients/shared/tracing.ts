/**
 * Carries OpenTelemetry's context from `add` to the handler, in the job's headers. All copies of `@opentelemetry/api` 1.x
 * in a process share one global object, so the client finds the program's propagator there and imports nothing.
 */
type Headers = Readonly<Record<string, string | Uint8Array | null>>

interface Registered {
  readonly context?: {
    active(): unknown
    with<T>(context: unknown, task: () => T): T
  }
  readonly propagation?: {
    inject(context: unknown, carrier: Headers, by: typeof setter): void
    extract(context: unknown, carrier: Headers, by: typeof getter): unknown
  }
}

const registry = Symbol.for('opentelemetry.js.api.1')
const registered = () => (globalThis as { [registry]?: Registered })[registry]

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

/** The global object does not have `ROOT_CONTEXT`, so this implements the API's interface `Context`. */
function contextOf(values: Readonly<Record<symbol, unknown>>): unknown {
  return {
    getValue: (key: symbol) => values[key],
    setValue: (key: symbol, value: unknown) => contextOf({ ...values, [key]: value }),
    deleteValue: (key: symbol) => contextOf({ ...values, [key]: undefined }),
  }
}

const emptyContext = contextOf({})
