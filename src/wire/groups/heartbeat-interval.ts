/**
 * The shortened heartbeat interval for a member that waits for a target assignment or a partition, or that must revoke
 * a partition for another member. It says nothing about the group's configs, so our client derives no session from it.
 */
export const waitingIntervalMs = 200
