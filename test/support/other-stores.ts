/** Azurite, MinIO and SeaweedFS on loopback, from their programs on PATH. None of them reports to its maker. */
import { createHmac } from 'node:crypto'
import { join } from 'node:path'
import { nodeClock } from '../../src/platform/clock.ts'
import { AzureSigner } from '../../src/platform/store/azure-signer.ts'
import { bucket, S3Server, s3Environment } from './s3-server.ts'
import { type ServerCommand, StoreServer } from './store-server.ts'
import { steadyPort } from './tidelog.ts'
import { findTool } from './tools.ts'

const account = 'tide'
const container = 'logs'
/** Made up for these tests. */
const key = Buffer.from('made-up key for tests 0123456789')

export class Azurite extends StoreServer {
  readonly credentials = { AZURE_STORAGE_KEY: key.toString('base64') }

  storeUrl(prefix = 'tests'): string {
    return `azure://${account}/${container}/${prefix}?endpoint=${this.endpoint}/${account}`
  }

  protected async command(): Promise<ServerCommand> {
    const where = ['--blobHost', '127.0.0.1', '--blobPort', `${this.port}`]
    return {
      words: [
        process.execPath,
        `${findTool('azurite-blob')}`,
        ...where,
        '--inMemoryPersistence',
        '--silent',
        '--disableTelemetry',
      ],
      env: { AZURITE_ACCOUNTS: `${account}:${this.credentials.AZURE_STORAGE_KEY}` },
    }
  }

  protected async prepare(): Promise<boolean> {
    return [201, 409].includes(await this.put('?restype=container'))
  }

  /** A request without a body, below the container. Resolves to the HTTP status, or 0 without a response. */
  async put(path: string, own: Record<string, string> = {}): Promise<number> {
    const request = {
      method: 'PUT',
      url: `${this.endpoint}/${account}/${container}${path}`,
      headers: own,
      answerBytesMax: 0,
      doing: '',
    } as const
    const { url, headers } = await new AzureSigner(account, { key }, nodeClock).sign(request)
    const response = await fetch(url, { method: 'PUT', headers }).catch(() => null)
    await response?.arrayBuffer()
    return response?.status ?? 0
  }

  /** A service SAS for the container. */
  sasToken(sp: string, se: string): string {
    const sv = '2020-12-06'
    const signed = [sp, '', se, `/blob/${account}/${container}`, '', '', '', sv, 'c', ...Array(7).fill('')].join('\n')
    return `${new URLSearchParams({ sp, se, sv, sr: 'c', sig: createHmac('sha256', key).update(signed).digest('base64') })}`
  }
}

export class Minio extends S3Server {
  protected override async command(): Promise<ServerCommand> {
    const { AWS_ACCESS_KEY_ID: MINIO_ROOT_USER, AWS_SECRET_ACCESS_KEY: MINIO_ROOT_PASSWORD } = s3Environment
    return {
      words: ['minio', 'server', '--address', `127.0.0.1:${this.port}`, '--quiet', join(this.folder, 'data')],
      env: { MINIO_ROOT_USER, MINIO_ROOT_PASSWORD, MINIO_UPDATE: 'off', MINIO_BROWSER: 'off' },
    }
  }
}

export class SeaweedFs extends S3Server {
  protected override async command(): Promise<ServerCommand> {
    const words = ['-ip=127.0.0.1', '-ip.bind=127.0.0.1', `-dir=${this.folder}`, '-s3', `-s3.port=${this.port}`]
    for (const name of ['master', 'volume', 'filer']) words.push(`-${name}.port=${await steadyPort()}`)
    for (const name of ['master', 'volume', 'filer', 's3']) words.push(`-${name}.port.grpc=${await steadyPort()}`)
    for (const name of ['filer', 's3']) words.push(`-${name}.localSocket=${join(this.folder, `${name}.sock`)}`)
    words.push('-s3.port.iceberg=0', '-master.telemetry=false', '-master.volumeSizeLimitMB=256', '-volume.max=32')
    return { words: ['weed', 'server', ...words], env: s3Environment }
  }

  /** Also puts two objects: the first makes the bucket's volumes grow, and the second waits about 15 s for that. */
  protected override async prepare(): Promise<boolean> {
    const isStored = async () => (await this.put(`${bucket}/ready`, 'x')) === 200
    return (await super.prepare()) && (await isStored()) && (await isStored())
  }
}

export async function startServer<T extends StoreServer>(
  Kind: new (folder: string, port: number) => T,
  folder: string,
): Promise<T> {
  const server = new Kind(folder, await steadyPort())
  await server.restart()
  return server
}

export const otherStores = [
  { name: 'Azurite', Kind: Azurite, program: 'azurite-blob' },
  { name: 'MinIO', Kind: Minio, program: 'minio' },
  { name: 'SeaweedFS', Kind: SeaweedFs, program: 'weed' },
] as { name: string; Kind: new (folder: string, port: number) => StoreServer; program: string }[]
