# Starts two nodes with $GPUS declared GPUs each, in the network namespaces of support/namespaces.py, and runs $COMMAND beside the head.
# Each node has its own host name, /dev/shm and directories. The other node cannot see them, so a path that names a node is valid only there.

on() { # on NAME OTHER ADDRESS SCRIPT
  HOME=$DIR/$1 TMPDIR=$DIR/$1 XDG_RUNTIME_DIR=$DIR/$1 XDG_STATE_HOME=$DIR/$1 VLLM_HOST_IP=$3 $enter unshare --mount --uts bash -euc "
    hostname $1; mount -t tmpfs none $DIR/$2; mount -t tmpfs none /dev/shm; $4"
}

mkdir "$DIR/near" "$DIR/far"
printf '127.0.0.1 localhost\n10.77.0.1 near\n10.77.0.2 far\n' >"$DIR/hosts"
mount --bind "$DIR/hosts" /etc/hosts
export RAY_AUTH_TOKEN=token-of-the-two-test-nodes GLOO_SOCKET_IFNAME=wire
start='"$MOBULA" ray start --num-cpus 8 --num-gpus $GPUS --object-store-memory 200000000 --node-ip-address $VLLM_HOST_IP'

enter=far on far near 10.77.0.2 "$start --address 10.77.0.1:6379 && touch $DIR/joined" &
enter= on near far 10.77.0.1 "$start --head"'
  timeout 120 sh -c "until [ -e $DIR/joined ]; do sleep 0.2; done"
  timeout --verbose --kill-after 10 "$RUN_S" bash -euc "$COMMAND"
  python -m mobula.ray "$PROGRAMS/gpus_are_free.py"'
