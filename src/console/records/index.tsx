/** Reading, searching and producing records. */
import type { Subject } from '../core/subjects.ts'

export const records: Subject = {}
