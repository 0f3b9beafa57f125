/** The recorded clusters that a fourth node has joined are upgraded while a node stays down. */
import { describeFullStop } from './full-stop.ts'

describeFullStop('joined')
