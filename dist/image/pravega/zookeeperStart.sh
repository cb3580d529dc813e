#!/usr/bin/env bash
#
# The command of a pod under Pravega's operator.

exec zebu pod pravega start --pod "$HOSTNAME" -- zkServer.sh --config /data/conf start-foreground
