# shellcheck shell=bash
#
# Lets the scripts find the zoo.cfg that the entry point wrote in a read-only container, also under `docker exec`.

# shellcheck source=/dev/null
. "$ZEBUBINDIR/zkEnv.sh"
if [ ! -e "$ZOOCFG" ] && [ -f "/dev/shm$ZOOCFG" ]; then
  ZOOCFG="/dev/shm$ZOOCFG"
fi
