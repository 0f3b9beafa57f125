/** Checks the `controller_mutation_rate` quota before partitions are created or deleted. */
import type { Api } from '../../wire/api-keys.ts'
import type { RequestContext } from '../request/context.ts'

export const mayChange = (context: RequestContext, api: Api, partitions: number): boolean =>
  context.deps.quotas?.mayChange(context, api, partitions) ?? true

/** The quota error, with Kafka's message text. */
export const tooManyChanges = {
  error: 'THROTTLING_QUOTA_EXCEEDED',
  message: 'The throttling quota has been exceeded.',
} as const
