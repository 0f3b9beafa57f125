/**
 * Computes what a given traffic costs per month in the object store, and what it would cost if it were replicated over
 * three zones. Pure.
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
 * Estimates the object store requests and stored bytes of diskless topics, with the default configs and without
 * `--journal-store`. Assumes that producers never pause and that consumers read from the cache.
 */
export function assumedLoad(bytesPerSecond: number, retentionHours: number, nodes: number): Load {
  const { ackMs, journalObjectBytes, sharedMs, sharedBytes, objectBytes } = tieringSettings
  const putsOf = (everyMs: number, bytes: number) => Math.max((nodes * 1000) / everyMs, bytesPerSecond / bytes)
  const shared = putsOf(sharedMs, sharedBytes)
  // Each uploaded object is read back once. Each upload, and each merge of journal objects into a shared object, also
  // adds a metadata command, which costs a PUT and a LIST.
  const uploads = bytesPerSecond / objectBytes
  const log = Math.min(shared + uploads, 4)
  return {
    producedBytesPerSecond: bytesPerSecond,
    storedBytes: bytesPerSecond * retentionHours * 3600,
    requestsPerSecond: { put: putsOf(ackMs, journalObjectBytes) + shared + uploads + log, get: uploads, list: log },
  }
}
