/** The overview, the nodes and the segment chains. */
import type { Subject } from '../core/subjects.ts'

export const cluster: Subject = {}
