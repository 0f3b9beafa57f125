/** Every model that is searched. */
import { chainModelsInCi } from './chain-configurations.ts'
import { chainModels } from './chain-model.ts'
import { raftModels, raftModelsInCi } from './raft-configurations.ts'
import { raftWalks } from './raft-walks.ts'
import type { Searchable } from './searchable.ts'

export const models: readonly Searchable[] = [...raftModels, ...chainModels]

/** Models that are only explored by random walks. */
export const walkedModels: readonly Searchable[] = raftWalks

/** The names of the models that CI runs. Each completes within seconds. */
export const modelsInCi: readonly string[] = [...raftModelsInCi, ...chainModelsInCi]
