/** A model with its type parameters hidden, for use by the command line and the planted bugs. */
import { type SearchLimits, type SearchResult, search } from './engine.ts'
import type { Model } from './model.ts'
import { sentenceOf } from './violation.ts'
import { type WalkLimits, type WalkResult, walk } from './walk.ts'

export interface Searchable {
  readonly name: string
  readonly title: string
  readonly limits: readonly string[]
  search(limits: SearchLimits): SearchResult
  walk(limits: WalkLimits): WalkResult
}

export function searchable<Node, Message, Event, Note, Env>(model: Model<Node, Message, Event, Note, Env>): Searchable {
  return searchableLater(model, () => model)
}

/** Builds the model lazily, so that the cost of building it and any exception it throws count as part of the search. */
export function searchableLater<Node, Message, Event, Note, Env>(
  { name, title, limits }: Pick<Searchable, 'name' | 'title' | 'limits'>,
  make: () => Model<Node, Message, Event, Note, Env>,
): Searchable {
  return {
    name,
    title,
    limits,
    search: bounds => {
      try {
        return search(make(), bounds)
      } catch (error) {
        return brokenAtOnce(name, error)
      }
    },
    walk: bounds => walk(make(), bounds),
  }
}

/** The result for a model that throws before it reaches its initial state. */
function brokenAtOnce(model: string, error: unknown): SearchResult {
  const violation = { sentence: sentenceOf(error), trace: [], state: [] }
  const nothing = {
    states: 0,
    progressStates: null,
    transitions: 0,
    depth: 0,
    elapsedMs: 0,
    nodeStates: 0,
    messages: 0,
    steps: 0,
    tableBytes: 0,
  }
  return { model, end: 'violation', violation, ...nothing, sights: new Map() }
}
