/**
 * Computes the monthly cost of a load in the object store, and its cost if it were replicated over three zones. Pure.
 */
import { type StorePrices, storageDollars } from './store-prices.ts'
import { tieringSettings } from './tiering-settings.ts'

/** AWS's list prices in us-east-1: dollars for a GB between two zones (0.01 at each end), and for a GB-month of a gp3 disk. */
export const amazonsReplicationPrices = '0.02,0.08'

export interface Load {
  readonly producedBytesPerSecond: number
  readonly storedBytes: number
  readonly requestsPerSecond: Readonly<Record<'put' | 'get' | 'list', number>>
}

const monthDays = 30
const monthSeconds = monthDays * 86_400
const replicas = 3
const gigabyte = 1e9

export function monthlyCost(load: Load, prices: StorePrices, replicationPrices: string) {
  const [betweenZones = 0, diskGigabyteMonth = 0] = replicationPrices.split(',').map(Number)
  const requestsOf = (operation: keyof Load['requestsPerSecond']) => {
    const count = load.requestsPerSecond[operation] * monthSeconds
    return { count, dollars: count * prices.request[operation] }
  }
  const store = {
    put: requestsOf('put'),
    get: requestsOf('get'),
    list: requestsOf('list'),
    storage: { bytes: load.storedBytes, dollars: storageDollars(prices, load.storedBytes, monthDays) },
  }
  const priced = (bytes: number, price: number) => ({ bytes, dollars: (bytes / gigabyte) * price })
  const replicated = {
    traffic: priced((replicas - 1) * load.producedBytesPerSecond * monthSeconds, betweenZones),
    disks: priced(replicas * load.storedBytes, diskGigabyteMonth),
  }
  const totalOf = (items: Readonly<Record<string, { readonly dollars: number }>>) =>
    Object.values(items).reduce((sum, { dollars }) => sum + dollars, 0)
  return {
    producedBytesPerSecond: load.producedBytesPerSecond,
    prices: {
      thousandPuts: prices.request.put * 1000,
      thousandGets: prices.request.get * 1000,
      gigabyteMonth: prices.gigabyteMonth,
      gigabyteBetweenZones: betweenZones,
      diskGigabyteMonth,
    },
    store: { ...store, dollars: totalOf(store) },
    replicated: { ...replicated, dollars: totalOf(replicated) },
  }
}

export type MonthlyCost = ReturnType<typeof monthlyCost>

/**
 * Estimates the load of diskless topics with the default configs and no journal volume. Assumes that producers never
 * pause and that consumers read from the cache.
 */
export function assumedLoad(bytesPerSecond: number, retentionHours: number, nodes: number): Load {
  const { ackMs, journalObjectBytes, sharedMs, sharedBytes, objectBytes } = tieringSettings
  const putsOf = (everyMs: number, bytes: number) => Math.max((nodes * 1000) / everyMs, bytesPerSecond / bytes)
  const shared = putsOf(sharedMs, sharedBytes)
  // Each uploaded object is read back once. Each upload, and the trim after each shared object, costs a PUT and a LIST
  // for the metadata log.
  const uploads = bytesPerSecond / objectBytes
  const log = Math.min(shared + uploads, 4)
  return {
    producedBytesPerSecond: bytesPerSecond,
    storedBytes: bytesPerSecond * retentionHours * 3600,
    requestsPerSecond: { put: putsOf(ackMs, journalObjectBytes) + shared + uploads + log, get: uploads, list: log },
  }
}
