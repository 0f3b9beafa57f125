/** Reads the file of `tidelog apply`, and reports the mistakes that can be found without a cluster. */

import { resolve } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { topicDefinition } from '../../config/config-definitions.ts'
import { checkTopicConfigs } from '../../config/configs.ts'
import { collisionKey, newTopicNameProblem } from '../../config/topic-names.ts'
import { type Acl, everywhere } from '../../security/acl.ts'
import { aclsOf, namedIn, operationOf, writtenOperations } from '../../security/acl-spec.ts'
import { hostProblem, userProblem } from '../../security/acl-warnings.ts'
import { type QuotaEntity, quotaKeys, textOfEntity } from '../../security/quota.ts'
import { failureOf } from '../terminal/failure.ts'
import { readPassword } from '../terminal/password.ts'
import { Field } from './field.ts'
import type { Problem } from './plan.ts'

export interface Setting<Value> {
  readonly line: number
  readonly name: string
  readonly value: Value
}

export interface WantedTopic {
  readonly line: number
  readonly name: string
  readonly partitions: Setting<number> | null
  readonly replicationFactor: Setting<number> | null
  readonly configs: readonly Setting<string>[]
}

export interface WantedUser {
  readonly line: number
  readonly name: string
  readonly password: string
}

export interface WantedAcl {
  readonly line: number
  readonly acl: Acl
}

export interface WantedQuota {
  readonly line: number
  readonly entity: QuotaEntity
  readonly configs: readonly Setting<number>[]
}

export type Wanted = Awaited<ReturnType<typeof readWanted>>

/** The name of a default quota entity, as Kafka's tools print it. */
export const defaultEntity = '<default>'

/** The paths of passwords are relative to `folder`. The result is meaningless if there are `problems`. */
export async function readWanted(bytes: Uint8Array, folder: string, environment: NodeJS.ProcessEnv) {
  const problems: Problem[] = []
  const file = Field.parse(bytes, problems).keys('topics', 'users', 'acls', 'quotas')
  const topics = file.topics.items().map(topicOf)
  const users: WantedUser[] = []
  for (const entry of file.users.items()) users.push(await userOf(entry, folder, environment))
  const acls = file.acls.items().flatMap(aclsIn)
  const quotas = file.quotas.items().map(quotaOf)
  problems.push(
    ...repeated(topics, ({ name }) => collisionKey(name), 'topic, or one that differs only in . and _'),
    ...repeated(users, ({ name }) => name, 'user'),
    ...repeated(quotas, ({ entity }) => textOfEntity(entity), 'quota'),
  )
  return { topics, users, acls, quotas, problems }
}

function topicOf(entry: Field): WantedTopic {
  const keys = entry.keys('name', 'partitions', 'replicationFactor', 'configs')
  const name = keys.name.text()
  const problem = name && newTopicNameProblem(name)
  if (problem) keys.name.wrong(problem)
  const countOf = (field: Field, max: number) => {
    const value = field.count(max)
    return value === null ? null : settingOf(field, value)
  }
  return {
    line: entry.line,
    name,
    partitions: countOf(keys.partitions, 2 ** 31 - 1),
    replicationFactor: countOf(keys.replicationFactor, 2 ** 15 - 1),
    configs: keys.configs.entries().map(configOf),
  }
}

function configOf(field: Field): Setting<string> {
  const isList = topicDefinition(field.name)?.type === 'list'
  const text = isList ? field.texts(true).join(',') : field.text()
  // Helm and other Go programs print large numbers as 6.048e+08.
  const isScientific = !isList && /^[\d.]+e\+?\d+$/i.test(text) && Number.isSafeInteger(Number(text))
  const value = isScientific ? String(Number(text)) : text.trim()
  const { error } = checkTopicConfigs([[field.name, value]], { hasStore: true })
  if (error !== null && text !== '') field.wrong(error)
  return settingOf(field, value)
}

/** Reads a user's entry. Errors quote no path or variable name, because a template may have put the password there. */
async function userOf(entry: Field, folder: string, environment: NodeJS.ProcessEnv): Promise<WantedUser> {
  const { passwordFile, passwordEnv, ...keys } = entry.keys('name', 'passwordFile', 'passwordEnv')
  const name = userNameOf(keys.name)
  let password = ''
  if (passwordFile.isGiven === passwordEnv.isGiven) entry.wrong('a user needs either passwordFile or passwordEnv')
  else if (passwordEnv.isGiven) {
    // A Secret that was made with `echo` ends in a line break, also as a variable.
    password = (environment[passwordEnv.text()] ?? '').replace(/[\r\n]+$/, '')
    if (password === '') passwordEnv.wrong('the variable that passwordEnv names is not set, or empty')
  } else {
    try {
      password = await readPassword(name, resolve(folder, passwordFile.text()))
    } catch (error) {
      const { exitCode, message } = failureOf(error)
      passwordFile.wrong(exitCode === exitCodes.notFound ? 'the file that passwordFile names cannot be read' : message)
    }
  }
  return { line: entry.line, name, password }
}

function userNameOf(field: Field): string {
  const name = field.checked()
  if (name.startsWith('User:')) field.wrong(`${name} is a principal, as used in ACLs; leave out User:`)
  return name
}

function aclsIn(entry: Field): WantedAcl[] {
  const keys = entry.keys(
    'user',
    'operations',
    'topic',
    'group',
    'transactionalId',
    'cluster',
    'prefix',
    'deny',
    'host',
  )
  const words = keys.operations.texts().flatMap(text => (text === '' ? [] : text.split(',')))
  const unknown = words.find(word => operationOf(word) === null)
  if (unknown !== undefined) keys.operations.wrong(`there is no operation ${unknown}: ${writtenOperations.join(', ')}`)
  const operations = words.flatMap(word => operationOf(word) ?? [])
  const common = {
    user: keys.user.checked(userProblem),
    operations,
    isPrefix: keys.prefix.flag(),
    isDenied: keys.deny.flag(),
  }
  const namesOf = (field: Field) => (field.isGiven ? field.checkedList() : [])
  const topic = namesOf(keys.topic)
  if (topic.some(name => name.includes('*') && (name !== '*' || common.isPrefix)))
    keys.topic.wrong('* matches only by itself; for a prefix, leave it out and add prefix: true')
  const resources = namedIn({
    topic,
    group: namesOf(keys.group),
    transactionalId: namesOf(keys.transactionalId),
    cluster: keys.cluster.flag(),
  })
  if (resources.length === 0) entry.wrong('an ACL needs a topic, a group, a transactionalId or cluster: true')
  const hosts = keys.host.isGiven ? keys.host.checkedList(hostProblem) : [everywhere]
  const acls = resources.flatMap(named => hosts.flatMap(host => aclsOf({ ...common, ...named, host })))
  return acls.map(acl => ({ line: entry.line, acl }))
}

function quotaOf(entry: Field): WantedQuota {
  const { user, clientId, ip, configs } = entry.keys('user', 'clientId', 'ip', 'configs')
  const parts = (
    [
      ['user', user],
      ['client-id', clientId],
      ['ip', ip],
    ] as const
  ).filter(([, field]) => field.isGiven)
  if (parts.length === 0) entry.wrong('a quota needs a user, a clientId or an ip')
  const names = parts.map(([type, field]) => [type, type === 'user' ? userNameOf(field) : field.checked()] as const)
  const limits = Object.values(configs.keys(...quotaKeys)).filter(field => field.isGiven)
  return {
    line: entry.line,
    entity: new Map(names.map(([type, name]) => [type, name === defaultEntity ? null : name])),
    configs: limits.map(field => {
      const value = Number(field.text())
      if (!(value > 0)) field.wrong(`${field.name} must be a number above 0`)
      return settingOf(field, value)
    }),
  }
}

const settingOf = <Value>({ line, name }: Field, value: Value): Setting<Value> => ({ line, name, value })

function repeated<Entry extends { line: number }>(
  entries: Entry[],
  keyOf: (entry: Entry) => string,
  what: string,
): Problem[] {
  return [...Map.groupBy(entries, keyOf)].flatMap(([key, [first, ...others]]) =>
    key === '' ? [] : others.map(({ line }) => ({ line, message: `line ${first?.line} already has this ${what}` })),
  )
}
