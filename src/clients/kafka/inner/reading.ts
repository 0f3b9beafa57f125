/** The inner API for commands that read records: a cursor for each partition, and a fetcher that fills them. */
export { placeText } from '../core/failures.ts'
export { Cursor, type Problem } from '../reading/cursor.ts'
export { Fetcher } from '../reading/fetcher.ts'
