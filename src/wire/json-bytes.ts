/** Keys, values and headers in the JSON of the HTTP API, as the broker and `tidelog/queue` both write them. */

/** A string stands for its UTF-8 bytes. */
export type JsonBytes = string | { readonly base64: string } | null

/**
 * Limit on an HTTP request body. A record of the default maximum size fits, even if JSON needs six bytes for each of
 * its bytes.
 */
export const bodyBytesMax = 8 * 1024 * 1024
