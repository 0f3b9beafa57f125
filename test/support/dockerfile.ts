/** What the Dockerfile says of the processes in the image. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './source.ts'

export const dockerfile = readFileSync(join(root, 'Dockerfile'), 'utf8')

/** The stage that a build without a target gives. */
const lastStage = dockerfile.slice(dockerfile.lastIndexOf('\nFROM '))

/** NAME=VALUE each. */
export const imageEnvironment: readonly string[] =
  /^ENV ((?:.*\\\n)*.*)$/m.exec(lastStage)?.[1]?.match(/\w+=\S+/g) ?? []

export const imageHealthcheck = (
  JSON.parse(/HEALTHCHECK .* CMD (\[.*\])/.exec(lastStage)?.[1] ?? '[]') as string[]
).join(' ')

const argumentOf = (instruction: string) => new RegExp(`^${instruction} (.*)$`, 'm').exec(lastStage)?.[1] ?? ''

export const imageEntrypoint = JSON.parse(argumentOf('ENTRYPOINT')) as readonly string[]
export const imageArguments = JSON.parse(argumentOf('CMD')) as readonly string[]
export const imageUser = Number(argumentOf('USER'))
export const imageVolume = argumentOf('VOLUME')
