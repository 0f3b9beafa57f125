# For `helm test`: writes and reads a record, in a topic that only this run uses.
topic=helm-test-$(date +%s)
tidelog cluster health --wait 2m
tidelog topic create "$topic" --partitions 1
trap 'tidelog topic delete "$topic" --yes' EXIT
tidelog produce "$topic" --value "$HOSTNAME"
tidelog consume "$topic" | grep -qx "$HOSTNAME"
echo 'wrote and read a record'
