/**
 * Reports in health and in the log what other successful requests to the object store would hide: credentials that are
 * about to end, and an object that the store refuses to return. Both are notes, so that they block no rolling restart.
 */
import type { Clock } from '../../io/clock.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { topicOfKey } from '../../objects/keys.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import type { TieringDeps } from './deps.ts'

const logAgainMs = { STORE_CREDENTIALS_EXPIRING: 3_600_000, OBJECT_UNREADABLE: 60_000 }
/** The note about an object ends this long after the last attempt. Readers that wait retry far more often. */
export const refusalMs = 5 * 60_000

/** Refusals that concern all objects. New credentials may cure them, and health reports those that last as a problem. */
const ofCredentials =
  /: (?:ExpiredToken|Invalid(?:Token|AccessKeyId|AuthenticationInfo)|TokenRefreshRequired|SignatureDoesNotMatch|RequestTimeTooSkewed|AuthenticationFailed)\b|\(HTTP 401\)|^there are no credentials|^the store's (?:session|access)/

type Note = ClusterNote & { readonly code: keyof typeof logAgainMs }

interface StoreNotesDeps extends Pick<TieringDeps, 'nodeId' | 'report' | 'topics'> {
  readonly store: ObjectStore
  readonly clock: Clock
}

export class StoreNotes {
  readonly #deps: StoreNotesDeps
  readonly #loggedMs = new Map<Note['code'], number>()
  /** The last read that the store refused. */
  #refusal: { readonly key: string; readonly why: string; readonly atMs: number } | null = null

  constructor(deps: StoreNotesDeps) {
    this.#deps = deps
  }

  get areCredentialsExpiring(): boolean {
    return this.#ofCredentials() !== null
  }

  notes(): ClusterNote[] {
    const notes = [this.#ofCredentials(), this.#ofObject()].filter(note => note !== null)
    return notes.map(({ code, message }) => ({ code, message: `node ${this.#deps.nodeId}: ${message}` }))
  }

  /** Called when the store has returned the object or said that it is missing (`why` is null), or has refused it. */
  noteRead(key: string, why: string | null): void {
    if (why === null && this.#refusal?.key === key) this.#refusal = null
    if (why === null || ofCredentials.test(why)) return
    this.#refusal = { key, why, atMs: this.#deps.clock.monotonicMs() }
    this.#log(this.#ofObject())
  }

  /** Called after every request. */
  checkCredentials(): void {
    this.#log(this.#ofCredentials())
  }

  #ofCredentials(): Note | null {
    const message = this.#deps.store.credentialsWarning?.() ?? null
    return message === null ? null : { code: 'STORE_CREDENTIALS_EXPIRING', message }
  }

  #ofObject(): Note | null {
    if (this.#refusal === null || this.#deps.clock.monotonicMs() - this.#refusal.atMs >= refusalMs) return null
    const topicId = topicOfKey(this.#refusal.key)
    const topic = this.#deps.topics().find(({ id }) => id === topicId)
    const what = `an object${topic === undefined ? '' : ` of the topic ${topic.name}`} cannot be read, so its readers wait`
    const advice = 'if it is archived, restore it; if its encryption key is disabled, enable the key'
    return { code: 'OBJECT_UNREADABLE', message: `${what}: ${this.#refusal.why}; ${advice}` }
  }

  #log(note: Note | null): void {
    if (note === null) return
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs - (this.#loggedMs.get(note.code) ?? Number.NEGATIVE_INFINITY) < logAgainMs[note.code]) return
    this.#loggedMs.set(note.code, nowMs)
    this.#deps.report({ event: 'archive problem', what: note.message })
  }
}
