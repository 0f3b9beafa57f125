/** The recorded stateless clusters are upgraded while a node stays down. */
import { describeFullStop } from './full-stop.ts'

describeFullStop('stateless')
