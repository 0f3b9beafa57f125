/** Topics, groups and queues. */
import type { Subject } from '../core/subjects.ts'

export const topics: Subject = {}
