/** The codecs and the checksum with which a link converts messages of formats 0 and 1. */
import { crc32 } from 'node:zlib'
import { compress } from './compress.ts'
import { decompress } from './decompress.ts'

export const messageCodecs = { compress, decompress, crc32 }
