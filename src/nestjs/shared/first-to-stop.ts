/** Gives a provider a module of its own, which Nest starts after all of the application's modules, and stops before them. */
import type { DynamicModule, FactoryProvider, Type } from '@nestjs/common'
import { ModulesContainer } from '@nestjs/core'
import { usageError } from '../../clients/shared/arguments.ts'

/** Nest stops modules in the order of their distance from the root. A job may wait for a reply of the application's own server. */
const distances = { QueueModule: -2, KafkaModule: -1 }

/** `module` is a class without providers. Nothing may inject `provider`, or Nest 12 could stop it with a global module. */
export function firstToStop(owner: keyof typeof distances, module: Type, provider: FactoryProvider): DynamicModule {
  const useFactory = (modules: ModulesContainer, ...others: unknown[]) => {
    const [own, second] = [...modules.values()].filter(({ metatype }) => metatype === module)
    if (second !== undefined) throw usageError(`${owner}.forRoot is imported twice. Import it in one module only.`)
    own!.distance = distances[owner]
    return provider.useFactory(...others)
  }
  return { module, providers: [{ ...provider, inject: [ModulesContainer, ...(provider.inject ?? [])], useFactory }] }
}
