/**
 * Reads settings from the environment: `data-dir` is TIDELOG_DATA_DIR, and `log.retention.ms` is
 * TIDELOG_LOG_RETENTION_MS.
 *
 * Other software sets variables with this prefix too. Kubernetes gives every pod the addresses of nearby services, so a
 * service named `tidelog` yields TIDELOG_ variables. Container images store versions and home directories there. So an
 * unknown variable is an error only if it looks like a mistyped setting.
 */
import { nearestName } from '../../config/nearest-name.ts'
import { type Findings, type GivenSetting, unknownName, withoutQuotes } from './given-setting.ts'
import { kafkaVariables } from './kafka-variables.ts'
import { listenerSettingIn } from './listener-settings.ts'

const prefix = 'TIDELOG_'
/**
 * Set by tidelog's container image, so that the broker reads the KAFKA_ variables too. Outside the image, those
 * variables are meant for other programs.
 */
const readsKafkas = 'TIDELOG_READS_KAFKA_VARIABLES'

/**
 * The environment variable that tells a `--shards` child process its index, its machine's inter-node ports and their
 * secret (`shards.ts`).
 */
export const shardVariable = 'TIDELOG_PLACE_IN_MACHINE'

export const isInImage = (environment: Readonly<Record<string, string | undefined>>) =>
  environment[readsKafkas] === 'true'

/**
 * The variable that tidelog's systemd unit sets. That unit restarts the broker after a failure, unless the exit code
 * says that an operator must intervene.
 */
const supervised = 'TIDELOG_SUPERVISED'

export const isSupervised = (environment: Readonly<Record<string, string | undefined>>) =>
  environment[supervised] === 'true'

/**
 * TIDELOG_ variables that are not broker settings. Some configure the client commands, whose user may also start a
 * broker. The others are set by `bin/tidelog`, the container image, or a launcher of several nodes.
 */
const commandVariables: ReadonlySet<string> = new Set([
  'TIDELOG_BROKERS',
  'TIDELOG_CLIENT_CONFIG',
  'TIDELOG_CLIENT_TLS_CA',
  'TIDELOG_CLIENT_USER',
  'TIDELOG_CLIENT_USER_FILE',
  'TIDELOG_IGNORES_HANGUP',
  readsKafkas,
  shardVariable,
  supervised,
  'TIDELOG_STOPS_WITH_PARENT',
])

/**
 * `names` lists all settings. An empty variable counts as unset, because that is how compose files and shells omit one.
 */
export function readEnvironment(
  environment: Readonly<Record<string, string | undefined>>,
  names: Iterable<string>,
  findings: Findings,
): GivenSetting[] {
  const given = Object.entries(environment).flatMap(([variable, text = '']) => {
    const isOurs = variable.startsWith(prefix) && text !== '' && !commandVariables.has(variable)
    return isOurs && !isOfService(variable, text) ? [[variable, withoutQuotes(text)] as const] : []
  })
  const kafkas = isInImage(environment) ? Object.entries(environment) : []
  if (given.length === 0 && kafkas.length === 0) return []
  const known = new Map([...names].map(name => [environmentName(name), name]))
  const foreign: string[] = []
  // Kafka's variables come first, so that TIDELOG_ variables override them.
  const underKafkasNames = kafkaVariables(
    kafkas.filter(([variable, text = '']) => !isOfService(variable, text)),
    foreign,
    findings,
  )
  const settings = given.flatMap(([variable, text]) => {
    const name = known.get(variable) ?? listenerSettingIn(variable.slice(prefix.length))
    if (name === 'set') return splitAssignments(text).map(text => ({ name, text, place: variable }))
    if (name !== undefined) return [{ name, text, place: variable }]
    const meant = probablyMeant(variable, known)
    if (meant === null) foreign.push(variable)
    else findings.errors.push(unknownName(`environment variable ${variable}`, meant))
    return []
  })
  if (foreign.length > 0) findings.warnings.push(`environment variables that are not settings: ${foreign.join(', ')}`)
  return [...underKafkasNames, ...settings]
}

/**
 * Splits a list of `name=value` assignments. Only a comma that starts a new assignment separates, so `a=1,b=2,3` has
 * two.
 */
function splitAssignments(text: string): string[] {
  return text.split(/,(?=[a-z][a-z0-9._-]*=)/)
}

/** The variable for a setting. A leading `tidelog.` is dropped, so that the prefix is not doubled. */
function environmentName(name: string): string {
  const bare = name.startsWith('tidelog.') ? name.slice('tidelog.'.length) : name
  return prefix + bare.toUpperCase().replaceAll(/[.-]/g, '_')
}

/**
 * Whether Kubernetes set the variable for a service, or Docker for a link: TIDELOG_SERVICE_HOST,
 * TIDELOG_HTTP_PORT=tcp://10.0.0.1:80.
 */
function isOfService(variable: string, text: string): boolean {
  return (
    /_SERVICE_(HOST|PORT(_\w+)?)$/.test(variable) ||
    /_PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$/.test(variable) ||
    (variable.endsWith('_PORT') && /^(tcp|udp|sctp):\/\//.test(text))
  )
}

/**
 * Returns the setting that an unknown variable is probably a typo of, or null. It is stricter than a "did you mean"
 * hint, because a match fails startup: TIDELOG_HOME is not a mistyped TIDELOG_HOST. Broker configs (names with dots)
 * are too many to be matched by prefix.
 */
function probablyMeant(variable: string, known: ReadonlyMap<string, string>): string | null {
  const bare = variable.slice(prefix.length)
  const begun = [...known].find(([each, name]) => bare.length >= 4 && each.startsWith(variable) && !name.includes('.'))
  if (begun !== undefined) return begun[0]
  const candidates = [...known.keys()].map(each => each.slice(prefix.length))
  const nearest = nearestName(bare, candidates, Math.max(1, Math.floor(bare.length / 5)))
  return nearest === null ? null : prefix + nearest
}
