/**
 * `credentials=container`: the role of an ECS task (`AWS_CONTAINER_CREDENTIALS_RELATIVE_URI`) or of EKS Pod Identity
 * (`AWS_CONTAINER_CREDENTIALS_FULL_URI` with `AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE`). An agent on the host supplies
 * the role's credentials.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import {
  type CredentialSource,
  credentialsInJson,
  type Environment,
  fieldsOf,
  RefreshingCredentialSource,
  readSecretFile,
  readVariable,
} from './credentials.ts'
import { CredentialsEndpoint } from './credentials-endpoint.ts'

const relativeName = 'AWS_CONTAINER_CREDENTIALS_RELATIVE_URI'
const fullName = 'AWS_CONTAINER_CREDENTIALS_FULL_URI'
const tokenFileName = 'AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE'
const ecsAgent = '169.254.170.2'
/** As in Amazon's SDKs, tokens and credentials travel without TLS only to loopback and to the agents of ECS and EKS. */
const plainHosts: ReadonlySet<string> = new Set(['localhost', '[::1]', ecsAgent, '169.254.170.23', '[fd00:ec2::23]'])

export function credentialsOfContainer(environment: Environment, clock: Clock): CredentialSource {
  const endpoint = new CredentialsEndpoint(containerEndpointOf(environment), environment, clock)
  const tokenFile = readVariable(environment, tokenFileName)
  return new RefreshingCredentialSource(async () => {
    const token =
      tokenFile === ''
        ? readVariable(environment, 'AWS_CONTAINER_AUTHORIZATION_TOKEN')
        : await readSecretFile(tokenFile, tokenFileName)
    const { status, text } = await endpoint.request(token === '' ? {} : { authorization: token })
    const fields = fieldsOf(text)
    const credentials = status === 200 ? credentialsInJson(fields, 'Token') : null
    if (credentials !== null) return credentials
    // The ECS agent reports errors in JSON, and the EKS agent in plain text.
    const reason = ['code', 'Code', 'message', 'Message'].flatMap(name => fields[name] ?? []).join(': ')
    throw endpoint.refusal(status, reason || text.trim(), token)
  }, clock)
}

export function containerEndpointOf(environment: Environment): URL {
  const relative = readVariable(environment, relativeName)
  const full = readVariable(environment, fullName)
  if (relative !== '') {
    if (!relative.startsWith('/')) throw new TidelogError('CONFIG', `${relativeName} must begin with a slash`)
    return new URL(`http://${ecsAgent}${relative}`)
  }
  if (full === '') {
    const names = `${relativeName}, which ECS sets for a task role, or ${fullName}, which EKS Pod Identity sets`
    throw new TidelogError('CONFIG', `credentials=container needs ${names}`)
  }
  const url = URL.parse(full)
  if (url?.protocol === 'https:') return url
  if (url?.protocol === 'http:' && (plainHosts.has(url.hostname) || /^127\.[\d.]+$/.test(url.hostname))) return url
  throw new TidelogError(
    'CONFIG',
    `${fullName} must be an https URL, or an http URL of loopback or the agent of ECS or EKS`,
  )
}
