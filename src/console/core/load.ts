/**
 * UI hooks that load data from the API and submit changes to it. Loading stops when the component unmounts, and pauses
 * while the browser tab is hidden.
 */
import { useEffect, useRef, useState } from 'preact/hooks'
import { type ApiProblem, apiPath, get, problemOf, refresh, refreshes } from './api.ts'
import type { Query } from './router.ts'

export interface Loading<T> {
  /** The last result. It is kept if a later attempt fails with a transient error. */
  readonly data: T | undefined
  /** The error of the last attempt, or null if it succeeded. */
  readonly problem: ApiProblem | null
  readonly reload: () => void
}

export interface LoadOptions {
  /** Polls: loads again this long after each response. */
  readonly everyMs?: number | undefined
  /** Keeps showing the previous result while a different path or query loads, as when a filter or page changes. */
  readonly keep?: boolean
}

const retryMs = 2_000

/** GETs a path below `/api/v1/`. Loads nothing if `path` is null. */
export function useApi<T>(path: string | null, options: LoadOptions = {}): Loading<T> {
  return useLoad(path, signal => get<T>(path!, signal), options)
}

/**
 * GETs a path below `summaries/`. Periodic polls accept the node's recently cached consumer group figures, such as lag.
 * The first request, and the one after a change, ask for fresh figures.
 */
export function useSummary<T>(segments: readonly string[], query: Query, options: LoadOptions): Loading<T> {
  const path = (recent: boolean) => apiPath(['summaries', ...segments], { ...query, recent })
  return useLoad(path(false), (signal, isPoll) => get<T>(path(isPoll), signal), options)
}

/** Loads data with a custom function, such as one that makes several requests. Restarts when `key` changes. */
export function useLoad<T>(
  key: string | null,
  load: (signal: AbortSignal, isPoll: boolean) => Promise<T>,
  { everyMs, keep = false }: LoadOptions = {},
): Loading<T> {
  const [state, setState] = useState<{ key: string | null; data?: T | undefined; problem?: ApiProblem }>({ key })
  const latest = useRef(load)
  latest.current = load
  const restart = useRef(() => {})

  useEffect(() => {
    if (key === null) return
    let attempt = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    let isDue = false
    let hasSucceeded = false
    const stop = () => {
      attempt.abort()
      clearTimeout(timer)
    }
    const run = async (isPoll = false) => {
      stop()
      hasSucceeded = false
      isDue = false
      attempt = new AbortController()
      const { signal } = attempt
      let waitMs = everyMs
      try {
        const data = await latest.current(signal, isPoll)
        if (signal.aborted) return
        hasSucceeded = true
        setState({ key, data })
      } catch (error) {
        if (signal.aborted) return
        const problem = problemOf(error)
        const passes = isPassing(problem)
        if (passes) waitMs = retryMs
        setState(last => ({ key, data: passes && last.key === key ? last.data : undefined, problem }))
      }
      if (waitMs === undefined) return
      timer = setTimeout(() => {
        isDue = true
        runIfDue()
      }, waitMs)
    }
    const runIfDue = () => {
      if (isDue && !document.hidden) run(hasSucceeded)
    }
    restart.current = run
    document.addEventListener('visibilitychange', runIfDue)
    const unsubscribe = refreshes.subscribe(run)
    run()
    return () => {
      stop()
      unsubscribe()
      document.removeEventListener('visibilitychange', runIfDue)
      restart.current = () => {}
    }
  }, [key, everyMs])

  const isCurrent = state.key === key
  return {
    data: isCurrent || keep ? state.data : undefined,
    problem: isCurrent ? (state.problem ?? null) : null,
    reload: () => restart.current(),
  }
}

const isPassing = ({ code, status }: ApiProblem) => code === 'UNREACHABLE' || status === 429 || status === 503

export interface Action {
  /**
   * Runs a user's action. Resolves to whether it succeeded, and never rejects. After a success, the screen's data is
   * loaded again.
   */
  readonly run: (work: () => unknown) => Promise<boolean>
  readonly isBusy: boolean
  readonly problem: ApiProblem | null
}

export function useAction(): Action {
  const [isBusy, setBusy] = useState(false)
  const [problem, setProblem] = useState<ApiProblem | null>(null)
  const run = async (work: () => unknown) => {
    setBusy(true)
    setProblem(null)
    try {
      await work()
      refresh()
      return true
    } catch (error) {
      setProblem(problemOf(error))
      return false
    } finally {
      setBusy(false)
    }
  }
  return { run, isBusy, problem }
}
