/**
 * `credentials=web-identity`: the role of a Kubernetes service account, as EKS sets it up. STS exchanges the token in
 * `AWS_WEB_IDENTITY_TOKEN_FILE` for credentials of the role `AWS_ROLE_ARN`.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import {
  type CredentialSource,
  type Environment,
  RefreshingCredentialSource,
  readSecretFile,
  readVariable,
  requireVariables,
} from './credentials.ts'
import { CredentialsEndpoint } from './credentials-endpoint.ts'
import { amazonOrigin, regionPattern } from './location.ts'
import { reasonIn, textIn } from './xml.ts'

const amazonRolePattern = /^arn:aws[a-z-]*:iam::\d{12}:role\//

export function credentialsOfIdentity(environment: Environment, bucketRegion: string, clock: Clock): CredentialSource {
  const given = requireVariables(
    environment,
    ['AWS_WEB_IDENTITY_TOKEN_FILE', 'AWS_ROLE_ARN'],
    'credentials=web-identity',
  )
  const endpoint = new CredentialsEndpoint(stsEndpointOf(environment, bucketRegion), environment, clock)
  return new RefreshingCredentialSource(async () => {
    const token = await readSecretFile(given.AWS_WEB_IDENTITY_TOKEN_FILE, 'AWS_WEB_IDENTITY_TOKEN_FILE')
    const form = new URLSearchParams({
      Action: 'AssumeRoleWithWebIdentity',
      Version: '2011-06-15',
      RoleArn: given.AWS_ROLE_ARN,
      RoleSessionName: readVariable(environment, 'AWS_ROLE_SESSION_NAME') || 'tidelog',
      WebIdentityToken: token,
    })
    const { status, text } = await endpoint.request({ 'content-type': 'application/x-www-form-urlencoded' }, `${form}`)
    const accessKeyId = textIn(text, 'AccessKeyId')
    const secretAccessKey = textIn(text, 'SecretAccessKey')
    const endMs = Date.parse(textIn(text, 'Expiration') ?? '')
    if (status !== 200 || accessKeyId === null || secretAccessKey === null || Number.isNaN(endMs))
      throw endpoint.refusal(status, reasonIn(text), token)
    return { accessKeyId, secretAccessKey, sessionToken: textIn(text, 'SessionToken'), endMs }
  }, clock)
}

/**
 * Returns the STS endpoint. EKS sets a region but no endpoint. Amazon's STS is the default only for an AWS role, so
 * that no other provider's token is sent there.
 */
export function stsEndpointOf(environment: Environment, bucketRegion: string): URL {
  const firstSet = (...names: string[]) => names.find(name => readVariable(environment, name) !== '')
  const endpointName = firstSet('AWS_ENDPOINT_URL_STS', 'AWS_ENDPOINT_URL')
  if (endpointName !== undefined) {
    const url = URL.parse(readVariable(environment, endpointName))
    if (url !== null && /^https?:$/.test(url.protocol)) return url
    throw new TidelogError('CONFIG', `${endpointName} must be a URL such as https://sts.eu-west-1.amazonaws.com`)
  }
  if (!amazonRolePattern.test(readVariable(environment, 'AWS_ROLE_ARN'))) {
    const why = 'AWS_ROLE_ARN is not a role of an AWS account (arn:aws:iam::111122223333:role/NAME)'
    throw new TidelogError('CONFIG', `${why}: correct it, or name its token service in AWS_ENDPOINT_URL_STS`)
  }
  const regionName = firstSet('AWS_REGION', 'AWS_DEFAULT_REGION')
  const region = regionName === undefined ? bucketRegion : readVariable(environment, regionName)
  if (!regionPattern.test(region)) throw new TidelogError('CONFIG', `${regionName} must be a region such as eu-west-1`)
  return new URL(amazonOrigin('sts', region))
}
