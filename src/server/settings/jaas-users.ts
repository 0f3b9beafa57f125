/**
 * The users that Kafka's PlainLoginModule lists in `sasl.jaas.config`, as `user_NAME="PASSWORD"`. They become users of
 * the cluster (`auth/users.ts`). Two things differ from Kafka: a user is not tied to one listener, and the cluster's
 * first user is a super user unless `super.users` names others.
 */
import type { FirstUser } from './first-user.ts'
import type { Findings, GivenSetting } from './given-setting.ts'
import { jaasForm, parseJaas } from './jaas.ts'
import { isSaslProtocol, type KafkaListener } from './kafka-listeners.ts'

export const jaasConfig = 'sasl.jaas.config'
const allowEveryone = 'allow.everyone.if.no.acl.found'

/** Login modules whose users and keys are configured outside the JAAS config, as in Kafka. */
const withoutUsers: ReadonlySet<string> = new Set(['ScramLoginModule', 'OAuthBearerLoginModule'])

export interface JaasSetting extends GivenSetting {
  /** Expands the properties in a value of a JAAS file. */
  readonly expand?: (value: string) => string
}

export interface GivenJaas {
  /** The settings from all sources, lowest precedence first. */
  readonly settings: readonly JaasSetting[]
  readonly listeners: readonly KafkaListener[]
  readonly hasFirstUser: boolean
  /** Broker configs as they were given. */
  readonly configs: ReadonlyMap<string, string>
}

export interface JaasUsers {
  /** The users from the JAAS config. The first one is the cluster's first user, if no other is configured. */
  readonly users: readonly FirstUser[]
  /** The broker configs that these users imply. */
  readonly configs: readonly GivenSetting[]
}

export function readJaasUsers(
  { settings, listeners, hasFirstUser, configs }: GivenJaas,
  findings: Findings,
): JaasUsers {
  const { errors, warnings } = findings
  const lines = new Map(settings.filter(({ name }) => name.endsWith(jaasConfig)).map(each => [each.name, each]))
  const withSasl = listeners.filter(({ protocol }) => isSaslProtocol(protocol)).map(({ name }) => name.toLowerCase())
  const byName = new Map<string, FirstUser>()
  const listenersOf = new Map<string, Set<string>>()
  for (const line of lines.values()) {
    const isForAll = line.name === jaasConfig
    const isFor = (listener: string) => isForAll || line.name.startsWith(`listener.name.${listener.toLowerCase()}.`)
    if (!isForAll && !listeners.some(({ name }) => isFor(name))) continue
    const its = withSasl.filter(isFor)
    // Without a SASL listener, the broker would be open to every client although users are configured.
    if (withSasl.length === 0 && !line.isKafkas)
      errors.push(`${line.place}: no listener uses SASL; add SASL_SSL://:PORT to listeners, or remove ${line.name}.`)
    else if (withSasl.length === 0 && isForAll) warnings.push(`${line.place} has no effect: no listener uses SASL`)
    if (its.length === 0) continue
    for (const user of usersIn(line, errors)) {
      const { name, password } = user
      if ((byName.get(name) ?? user).password !== password)
        errors.push(`${line.place}: the user ${name} has two different passwords, and can have only one here.`)
      byName.set(name, user)
      listenersOf.set(name, new Set([...(listenersOf.get(name) ?? []), ...its]))
    }
  }
  const users = [...byName.values()]
  const widened = [...listenersOf].filter(([, its]) => its.size < withSasl.length).map(([name]) => name)
  if (widened.length > 0)
    warnings.push(`${widened.join(', ')} can authenticate at every SASL listener: users belong to no single one here`)
  if (users.length === 0 || hasFirstUser) return { users, configs: [] }

  const superUsers = (configs.get('super.users') ?? '').split(';').map(each => each.trim())
  const isSuper = ({ name }: FirstUser) => superUsers.includes(`User:${name}`)
  const ordered = [...users.filter(isSuper), ...users.filter(user => !isSuper(user))]
  if (needsNoAcls(configs)) {
    warnings.push(`there is no authorizer.class.name, so ${allowEveryone} is true: as in Kafka, clients need no ACLs`)
    return { users: ordered, configs: [{ name: allowEveryone, text: 'true', place: jaasConfig }] }
  }
  if (!users.some(isSuper))
    errors.push(
      `The users of ${jaasConfig} need a super user: name one of them in super.users, or add --first-user-file.`,
    )
  return { users: ordered, configs: [] }
}

/** Whether JAAS users imply `allow.everyone.if.no.acl.found`, if no first user is configured. */
export const needsNoAcls = (configs: GivenJaas['configs']): boolean =>
  !configs.get('authorizer.class.name') && configs.get(allowEveryone)?.toLowerCase() !== 'false'

/** Returns the users of one JAAS config. The broker's own user (`username`) comes first if it is listed. */
function usersIn({ text, place, expand = value => value }: JaasSetting, errors: string[]): readonly FirstUser[] {
  const modules = parseJaas(text)
  if (modules === null) errors.push(`${place} ${jaasForm}`)
  return (modules ?? []).flatMap(({ name, options }) => {
    if (withoutUsers.has(name)) return []
    if (name !== 'PlainLoginModule') {
      errors.push(`${place}: only PlainLoginModule, ScramLoginModule and OAuthBearerLoginModule are supported.`)
      return []
    }
    const users = [...options].flatMap(([key, text]) =>
      key.startsWith('user_') ? { name: key.slice('user_'.length), password: expand(text) } : [],
    )
    if (users.some(user => user.name === '' || user.password === ''))
      errors.push(`${place}: a user's name and password must not be empty.`)
    const isOwn = (user: FirstUser) => Number(user.name === expand(options.get('username') ?? ''))
    return users.sort((a, b) => isOwn(b) - isOwn(a))
  })
}
