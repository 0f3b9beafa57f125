/** Tells whether the cluster can use a feature, and raises the feature level when a feature is first used. */
import { floorLevel, releaseLevel } from '../../base/feature-levels.ts'
import type { MetadataApi } from './metadata-api.ts'
import { outdatedNodes } from './propose-at-level.ts'

export interface LevelRefusal {
  /**
   * `UNSUPPORTED_VERSION` until all nodes are upgraded. `COORDINATOR_NOT_AVAILABLE`, which clients retry, if there is
   * no controller.
   */
  readonly error: 'UNSUPPORTED_VERSION' | 'COORDINATOR_NOT_AVAILABLE'
  readonly message: string
}

/** Something that needs a feature level. `name` is in the plural, and begins the message of a refusal. */
export interface Feature {
  readonly level: number
  readonly name: string
}

/** A feature of this release. Keep the result in a constant, and pass that to `requireLevel`. */
export const newFeature = (name: string): Feature => ({ level: releaseLevel, name })

export class Features {
  readonly #metadata: MetadataApi
  readonly #raising = new Map<Feature, Promise<LevelRefusal | null>>()

  constructor(metadata: MetadataApi) {
    this.#metadata = metadata
  }

  /** The level is never lowered. */
  has({ level }: Feature): boolean {
    return level <= floorLevel || (this.#metadata.current?.featureLevel ?? 0) >= level
  }

  /** Whether every registered node runs a release with the feature, even if the cluster has not raised its level. */
  isSupported(feature: Feature): boolean {
    return this.#metadata.current !== null && this.whyOutdated(feature) === null
  }

  /**
   * Must be awaited before a feature stores anything, because earlier releases would drop or misread it. Raises the
   * feature level if all nodes support it, which prevents a downgrade. Returns null once the cluster is at that level.
   * `feature` must be a constant, so that concurrent calls share one proposal.
   */
  async requireLevel(feature: Feature): Promise<LevelRefusal | null> {
    if (this.has(feature)) return null
    const raising = this.#raising.get(feature) ?? this.#raiseLevel(feature).finally(() => this.#raising.delete(feature))
    this.#raising.set(feature, raising)
    return raising
  }

  async #raiseLevel(feature: Feature): Promise<LevelRefusal | null> {
    // Catch up with the cluster metadata first, because the last outdated node may just have been upgraded. Checking
    // the nodes' releases before proposing the new level also keeps retrying clients from filling the metadata log.
    if (this.#metadata.current === null || !(await this.#metadata.catchUp())) return noController
    if (this.has(feature)) return null
    const outdated = this.whyOutdated(feature)
    if (outdated !== null) return outdated
    await this.#metadata.decide({ do: 'setFeatureLevel', level: feature.level })
    return this.has(feature) ? null : (this.whyOutdated(feature) ?? noController)
  }

  whyOutdated({ level, name }: Feature): LevelRefusal | null {
    const metadata = this.#metadata.current
    const outdated = metadata === null ? [] : outdatedNodes(metadata, level)
    if (outdated.length === 0) return null
    const nodes = outdated.length === 1 ? `node ${outdated[0]} runs` : `nodes ${outdated.join(', ')} run`
    return {
      error: 'UNSUPPORTED_VERSION',
      message: `${name} are not available while ${nodes} an earlier release of tidelog. Finish the upgrade of all nodes first.`,
    }
  }
}

const noController: LevelRefusal = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'The controller did not respond; try again.',
}
