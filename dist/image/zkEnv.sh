# shellcheck shell=bash
#
# Lets the scripts find the zoo.cfg that the entry point wrote in a read-only container, also under `docker exec`.

# shellcheck source=/dev/null
. "$ZEBUBINDIR/zkEnv.sh"
if [ ! -e "$ZOOCFG" ] && [ -f "/dev/shm$ZOOCFG" ]; then
  ZOOCFG="/dev/shm$ZOOCFG"
fi

# With ZOO_CLIENT_USER, zkCli.sh logs in, as in Bitnami's image.
if [ -n "${ZOO_CLIENT_USER:-}${ZOO_CLIENT_USER_FILE:-}" ] && [ -r "${ZOOCFG%/*}/zoo_jaas.conf" ]; then
  CLIENT_JVMFLAGS="-Djava.security.auth.login.config=${ZOOCFG%/*}/zoo_jaas.conf ${CLIENT_JVMFLAGS:-}"
fi
