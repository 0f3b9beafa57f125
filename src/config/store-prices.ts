/**
 * The prices of an object store, as set in `tidelog.store.prices`: dollars per 1000 PUT or LIST requests, per 1000 GET
 * requests, and per GB-month.
 */
export const pricesPattern = /^\d+(\.\d+)?(,\d+(\.\d+)?){2}$/
/** The prices of the S3 Standard storage class. */
export const amazonsPrices = '0.005,0.0004,0.023'

export interface StorePrices {
  readonly request: Readonly<Record<'put' | 'get' | 'list' | 'remove', number>>
  readonly gigabyteMonth: number
}

const gigabyte = 1e9
/** The length of a month that prices assume. */
const daysOfMonth = 30

/** The cost of storing `bytes` for `days`. A caller that has byte-days passes them as `bytes`. */
export function storageDollars({ gigabyteMonth }: StorePrices, bytes: number, days = 1): number {
  return ((bytes * days) / gigabyte / daysOfMonth) * gigabyteMonth
}

export function pricesOf(text: string): StorePrices {
  const [put = 0, get = 0, gigabyteMonth = 0] = text.split(',').map(Number)
  return { request: { put: put / 1000, list: put / 1000, get: get / 1000, remove: 0 }, gigabyteMonth }
}
