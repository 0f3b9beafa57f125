/** The recorded clusters of three founders are upgraded while a node stays down. */
import { describeFullStop } from './full-stop.ts'

describeFullStop('cluster')
