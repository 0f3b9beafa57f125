/**
 * Logs conditions that make an object store grow without bound although no client request fails: failing deletes and
 * bucket versioning. Each is logged once when it appears, and failing deletes also when they end.
 */
import { deleteErrorText, keepsVersionsText, type StoreTraits } from '../../io/object-store.ts'
import type { TieringDeps } from './deps.ts'

export class StoreGrowthWarnings {
  readonly #report: TieringDeps['report']
  #logged: StoreTraits = { deleteError: null, keepsVersions: false }

  constructor(report: TieringDeps['report']) {
    this.#report = report
  }

  note(traits: StoreTraits | undefined): void {
    if (traits === undefined) return
    const { deleteError, keepsVersions } = traits
    const before = this.#logged
    this.#logged = { deleteError, keepsVersions }
    if (deleteError !== null && before.deleteError === null)
      this.#report({ event: 'archive problem', what: deleteErrorText(deleteError) })
    if (deleteError === null && before.deleteError !== null)
      this.#report({ event: 'archive', what: 'the object store deletes objects again' })
    if (keepsVersions && !before.keepsVersions) this.#report({ event: 'archive problem', what: keepsVersionsText })
  }
}
