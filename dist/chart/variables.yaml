# What becomes of the images' variables in extraEnvVars. Any other ZOO_* or ZOOKEEPER_* stops the rendering, except for
# ZOO_CFG_*, ZOO_LOG_LEVEL and ALLOW_ANONYMOUS_LOGIN, which templates/_config.tpl reads.

# The value becomes this setting.
settings:
  ZOO_4LW_COMMANDS_WHITELIST: 4lw.commands.whitelist
  ZOO_ADMIN_SERVER_PORT_NUMBER: admin.serverPort
  ZOO_AUTOPURGE_INTERVAL: autopurge.purgeInterval
  ZOO_AUTOPURGE_PURGEINTERVAL: autopurge.purgeInterval
  ZOO_AUTOPURGE_RETAIN_COUNT: autopurge.snapRetainCount
  ZOO_AUTOPURGE_SNAPRETAINCOUNT: autopurge.snapRetainCount
  ZOO_INIT_LIMIT: initLimit
  ZOO_MAX_CLIENT_CNXNS: maxClientCnxns
  ZOO_MAX_CNXNS: maxCnxns
  ZOO_MAX_SESSION_TIMEOUT: maxSessionTimeout
  ZOO_PRE_ALLOC_SIZE: preAllocSize
  ZOO_SNAPCOUNT: snapCount
  ZOO_SYNC_LIMIT: syncLimit
  ZOO_TICK_TIME: tickTime

# Yes or no becomes this setting.
switches:
  ZOO_ADMINSERVER_ENABLED: admin.enableServer
  ZOO_ENABLE_ADMIN_SERVER: admin.enableServer
  ZOO_FIPS_MODE: fips-mode
  ZOO_LISTEN_ALLIPS_ENABLED: quorumListenOnAllIPs
  ZOO_RECONFIG_ENABLED: reconfigEnabled

# Must say the same as `enabled` in this value.
protections:
  ZOO_ENABLE_AUTH: auth.client
  ZOO_ENABLE_QUORUM_AUTH: auth.quorum
  ZOO_TLS_CLIENT_ENABLE: tls.client
  ZOO_TLS_QUORUM_ENABLE: tls.quorum

# These concern only the JVM, Java's log files and Bitnami's probe.
ignored: [ZOO_HC_TIMEOUT, ZOO_HEAP_SIZE, ZOO_LOG4J_PROP, ZOO_LOG_DIR, ZOO_LOG_FILE, ZOOKEEPER_LOG4J_LOGGERS,
  ZOOKEEPER_LOG4J_ROOT_LOGLEVEL, ZOOKEEPER_TOOLS_LOG4J_LOGLEVEL]
