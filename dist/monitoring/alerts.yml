# Alert rules for Prometheus. An ensemble is all targets that agree in `job`, and in those of these labels that they have:
#   cluster, ensemble                                    set by the operator
#   namespace, service                                   from the discovery of Kubernetes' services
#   kubernetes_namespace, kubernetes_name                the same in older configurations
#   app_kubernetes_io_instance, app_kubernetes_io_name   the chart's labels, from the discovery of pods
# No rule names a job: `and zebu_serving` keeps a rule away from other programs that have a metric of the same name.
# `runbook` names the section of the manual that has the remedy.
groups:
  - name: zebu
    rules:
      - alert: ZebuServerDown
        # A target is zebu if it was before, or if a label puts it with servers that were: a new pod has a new address.
        expr: >-
          up == 0 and on
          (cluster, namespace, job, service, kubernetes_namespace, kubernetes_name, pod, pod_name, kubernetes_pod_name, instance)
          last_over_time(zebu_serving[1d])
          or up == 0 and on
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          (last_over_time(zebu_serving{ensemble!=""}[1d]) or last_over_time(zebu_serving{service!=""}[1d])
          or last_over_time(zebu_serving{kubernetes_name!=""}[1d]) or last_over_time(zebu_serving{app_kubernetes_io_name!=""}[1d]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: Check the process and its log. zebu status shows whether the others have a quorum.
          runbook: docs/troubleshooting.md#connection-refused-a-server-is-down-or-does-not-start
      - alert: ZebuNoLeader
        expr: >-
          group by
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          (last_over_time(zebu_serving[1h]))
          unless on
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          zebu_server_info{role=~"leader|follower|observer|standalone"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            No server of
            {{ or $labels.ensemble $labels.service $labels.kubernetes_name $labels.app_kubernetes_io_instance $labels.job }}
            has a leader, so all writes fail
          description: Start a majority of the servers, and check their quorum and election ports.
          runbook: docs/troubleshooting.md#no-leader-or-no-quorum
      - alert: ZebuNotServing
        expr: zebu_server_info{role=~"looking|read-only"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} finds no leader"
          description: Run zebu doctor on this server.
          runbook: docs/troubleshooting.md#no-leader-or-no-quorum
      - alert: ZebuFollowerMissing
        expr: synced_followers + 1 < quorum_size and zebu_serving
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            The leader of
            {{ or $labels.ensemble $labels.service $labels.kubernetes_name $labels.app_kubernetes_io_instance $labels.job }}
            lacks a follower
          description: The ensemble survives fewer failures. zebu status names the server.
          runbook: docs/troubleshooting.md#connection-refused-a-server-is-down-or-does-not-start
      - alert: ZebuFollowerBehind
        expr: >-
          zebu_last_zxid < on
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          group_left ()
          max by
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          (zebu_last_zxid offset 2m)
          and zebu_serving == 1 unless on (cluster, namespace, job, instance) zebu_server_info{role="standalone"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} serves data that is more than two minutes old"
          description: Check its disk and its connection to the leader.
          runbook: docs/troubleshooting.md#slow-writes-or-a-stuck-server
      - alert: ZebuFrequentElections
        expr: >-
          max by
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          (changes(zebu_epoch[30m])) > 4
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ or $labels.ensemble $labels.service $labels.kubernetes_name $labels.app_kubernetes_io_instance $labels.job }}
            has changed its leader more than four times in 30 minutes
          description: The logs say why each leader gave up. Look for slow disks and lost packets.
          runbook: docs/troubleshooting.md#frequent-leader-elections
      - alert: ZebuServerImpaired
        expr: condition{key=~"stuck|tree_differs"} == 1 and ignoring (key) zebu_serving
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.key }}"
          description: zebu status says what is wrong and what to do.
          runbook: docs/troubleshooting.md#a-server-reports-a-condition
      - alert: ZebuServerNeedsAttention
        expr: condition{key!~"stuck|tree_differs|not_serving|draining"} == 1 and ignoring (key) zebu_serving
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.key }}"
          description: zebu status says what is wrong and what to do.
          runbook: docs/troubleshooting.md#a-server-reports-a-condition
      - alert: ZebuDiskFull
        expr: disk_is_nearly_full == 1 and zebu_serving
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of disk space"
          description: Run zebu purge, or enlarge the volume.
          runbook: docs/troubleshooting.md#writes-fail-with-notreadonly-disk-full-or-out-of-memory
      - alert: ZebuDiskFillingUp
        expr: predict_linear(disk_free_bytes[6h], 4 * 3600) < 0 and zebu_serving
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours"
          description: Set autopurge.purgeInterval, or enlarge the volume.
          runbook: docs/troubleshooting.md#writes-fail-with-notreadonly-disk-full-or-out-of-memory
      - alert: ZebuMemoryFull
        expr: memory_is_nearly_full == 1 and zebu_serving
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses znodes or watches for lack of memory"
          description: Delete znodes, or raise the limit. The console shows the largest subtrees.
          runbook: docs/troubleshooting.md#writes-fail-with-notreadonly-disk-full-or-out-of-memory
      - alert: ZebuFileDescriptorsLow
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.8 and zebu_serving
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its file descriptors"
          description: Raise the limit, or find the clients that leak connections.
          runbook: docs/troubleshooting.md#too-many-open-files
      - alert: ZebuSlowWrites
        expr: histogram_quantile(0.99, rate(zebu_write_latency_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One write in 100 takes more than 500 ms on {{ $labels.instance }}"
          description: The log shows the stages of slow requests, and zebu top the busiest clients.
          runbook: docs/troubleshooting.md#slow-writes-or-a-stuck-server
      - alert: ZebuNearLimit
        # All members have the same znodes, so an ensemble gets one alert for each path.
        expr: >-
          max by (kind, path,
          cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          (zebu_near_limit_ratio)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ or $labels.path "A znode or request" }} in
            {{ or $labels.ensemble $labels.service $labels.kubernetes_name $labels.app_kubernetes_io_instance $labels.job }}
            is at {{ $value | humanizePercentage }} of its limit ({{ $labels.kind }})
          description: zebu doctor and the servers' logs name the path and the remedy.
          runbook: docs/troubleshooting.md#packet-len-is-out-of-range-or-badarguments
      - alert: ZebuQuotaExceeded
        # The counter has the second name if the server uses the metric names of ZooKeeper 3.10.
        expr: >-
          (increase(quota_exceeded_error_per_namespace[10m]) > 0 or increase(quota_exceeded_error_per_namespace_total[10m]) > 0)
          and ignoring (key) zebu_serving
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A quota at or below /{{ $labels.key }} refuses writes on {{ $labels.instance }}"
          description: listquota in zebu shell shows all quotas and their usage.
          runbook: docs/troubleshooting.md#quotaexceeded
      - alert: ZebuFailedLogins
        expr: delta(auth_failed_count[10m]) > 10 and zebu_serving
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "More than ten logins have failed on {{ $labels.instance }} in ten minutes"
          description: The server's log has the addresses.
          runbook: docs/troubleshooting.md#noauth-authfailed-or-tls-errors
      - alert: ZebuSlowDisk
        expr: histogram_quantile(0.99, rate(zebu_log_flush_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One fsync of the log in 100 takes more than 250 ms on {{ $labels.instance }}"
          description: Give dataLogDir a disk of its own.
          runbook: docs/troubleshooting.md#slow-writes-or-a-stuck-server
      - alert: ZebuCertificateExpiring
        expr: certificate_seconds_left < 7 * 86400 and zebu_serving
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within a week"
          description: Replace the files. The server reads them again without a restart.
          runbook: docs/troubleshooting.md#a-certificate-expires
      - alert: ZebuBackupLagging
        expr: zebu_backup_lag_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The backup {{ $labels.instance }} lacks more than five minutes"
          description: Its log says whether the ensemble or the target fails.
          runbook: docs/troubleshooting.md#the-backup-lags-or-has-stopped
      - alert: ZebuBackupStopped
        expr: >-
          group by
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          (last_over_time(zebu_backup_lag_seconds[1d]))
          unless on
          (cluster, namespace, job, service, ensemble, kubernetes_namespace, kubernetes_name, app_kubernetes_io_instance, app_kubernetes_io_name)
          zebu_backup_lag_seconds
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            The backup of
            {{ or $labels.ensemble $labels.service $labels.kubernetes_name $labels.app_kubernetes_io_instance $labels.job }}
            no longer reports
          description: Check the process of zebu backup save --follow.
          runbook: docs/troubleshooting.md#the-backup-lags-or-has-stopped
