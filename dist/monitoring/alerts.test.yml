# promtool test rules alerts.test.yml
# In each test all is well for 20 minutes, and then the fault begins. The alert must wait for its time, and then fire.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="zebu", instance="a"}', values: '1x19 0x40' }
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x19 stale' }
      - { series: 'up{job="other"}', values: '0x60' }
    alert_rule_test:
      - { alertname: ZebuServerDown, eval_time: 21m }
      - alertname: ZebuServerDown
        eval_time: 23m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: a cannot be scraped
              description: Check the process and its log. zebu status shows whether the others have a quorum.
              runbook: docs/troubleshooting.md#connection-refused-a-server-is-down-or-does-not-start
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'zebu_server_info{job="zebu", instance="a", role="follower"}', values: '1x19 stale' }
      - { series: 'zebu_server_info{job="zebu", instance="a", role="read-only"}', values: '_x20 1x40' }
    alert_rule_test:
      - { alertname: ZebuNoLeader, eval_time: 20m }
      - alertname: ZebuNoLeader
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: critical, job: zebu }
            exp_annotations:
              summary: No server of zebu has a leader, so all writes fail
              description: Start a majority of the servers, and check their quorum and election ports.
              runbook: docs/troubleshooting.md#no-leader-or-no-quorum
  - interval: 1m
    input_series:
      - { series: 'zebu_server_info{job="zebu", instance="a", role="follower"}', values: '1x19 stale' }
      - { series: 'zebu_server_info{job="zebu", instance="a", role="looking"}', values: '_x20 1x40' }
    alert_rule_test:
      - { alertname: ZebuNotServing, eval_time: 24m }
      - alertname: ZebuNotServing
        eval_time: 26m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a, role: looking }
            exp_annotations:
              summary: a finds no leader
              description: Run zebu doctor on this server.
              runbook: docs/troubleshooting.md#no-leader-or-no-quorum
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'quorum_size{job="zebu", instance="a"}', values: '3x60' }
      - { series: 'synced_followers{job="zebu", instance="a"}', values: '2x19 1x40' }
    alert_rule_test:
      - { alertname: ZebuFollowerMissing, eval_time: 29m }
      - alertname: ZebuFollowerMissing
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: The leader of zebu lacks a follower
              description: The ensemble survives fewer failures. zebu status names the server.
              runbook: docs/troubleshooting.md#connection-refused-a-server-is-down-or-does-not-start
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'zebu_last_zxid{job="zebu", instance="a"}', values: '0+1000x18 18000x42' }
      - { series: 'zebu_last_zxid{job="zebu", instance="b"}', values: '500+1000x60' }
      - { series: 'zebu_last_zxid{job="other"}', values: '999999x60' }
    alert_rule_test:
      - { alertname: ZebuFollowerBehind, eval_time: 24m }
      - alertname: ZebuFollowerBehind
        eval_time: 26m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: a serves data that is more than two minutes old
              description: Check its disk and its connection to the leader.
              runbook: docs/troubleshooting.md#slow-writes-or-a-stuck-server
  - interval: 1m
    input_series:
      - { series: 'zebu_epoch{job="zebu", instance="a"}', values: '1x5 2 3 4 5x10 6x40' }
    alert_rule_test:
      - { alertname: ZebuFrequentElections, eval_time: 20m }
      - alertname: ZebuFrequentElections
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu }
            exp_annotations:
              summary: zebu has changed its leader more than four times in 30 minutes
              description: The logs say why each leader gave up. Look for slow disks and lost packets.
              runbook: docs/troubleshooting.md#frequent-leader-elections
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'condition{job="zebu", instance="a", key="tree_differs"}', values: '0x19 1x40' }
      - { series: 'condition{job="zebu", instance="a", key="draining"}', values: '1x60' }
    alert_rule_test:
      - { alertname: ZebuServerImpaired, eval_time: 20m }
      - alertname: ZebuServerImpaired
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: critical, job: zebu, instance: a, key: tree_differs }
            exp_annotations:
              summary: a reports tree_differs
              description: zebu status says what is wrong and what to do.
              runbook: docs/troubleshooting.md#a-server-reports-a-condition
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'condition{job="zebu", instance="a", key="disk"}', values: '0x19 1x40' }
      - { series: 'condition{job="zebu", instance="a", key="draining"}', values: '1x60' }
    alert_rule_test:
      - { alertname: ZebuServerNeedsAttention, eval_time: 29m }
      - alertname: ZebuServerNeedsAttention
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a, key: disk }
            exp_annotations:
              summary: a reports disk
              description: zebu status says what is wrong and what to do.
              runbook: docs/troubleshooting.md#a-server-reports-a-condition
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'disk_is_nearly_full{job="zebu", instance="a"}', values: '0x19 1x40' }
    alert_rule_test:
      - { alertname: ZebuDiskFull, eval_time: 20m }
      - alertname: ZebuDiskFull
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: critical, job: zebu, instance: a }
            exp_annotations:
              summary: a refuses writes for lack of disk space
              description: Run zebu purge, or enlarge the volume.
              runbook: docs/troubleshooting.md#writes-fail-with-notreadonly-disk-full-or-out-of-memory
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'disk_free_bytes{job="zebu", instance="a"}', values: '1000x19 500-10x40' }
    alert_rule_test:
      - { alertname: ZebuDiskFillingUp, eval_time: 34m }
      - alertname: ZebuDiskFillingUp
        eval_time: 36m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: The disk of a will be full within four hours
              description: Set autopurge.purgeInterval, or enlarge the volume.
              runbook: docs/troubleshooting.md#writes-fail-with-notreadonly-disk-full-or-out-of-memory
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'memory_is_nearly_full{job="zebu", instance="a"}', values: '0x19 1x40' }
    alert_rule_test:
      - { alertname: ZebuMemoryFull, eval_time: 20m }
      - alertname: ZebuMemoryFull
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: critical, job: zebu, instance: a }
            exp_annotations:
              summary: a refuses znodes or watches for lack of memory
              description: Delete znodes, or raise the limit. The console shows the largest subtrees.
              runbook: docs/troubleshooting.md#writes-fail-with-notreadonly-disk-full-or-out-of-memory
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'max_file_descriptor_count{job="zebu", instance="a"}', values: '100x60' }
      - { series: 'open_file_descriptor_count{job="zebu", instance="a"}', values: '80x19 81x40' }
    alert_rule_test:
      - { alertname: ZebuFileDescriptorsLow, eval_time: 29m }
      - alertname: ZebuFileDescriptorsLow
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: a uses more than 80 % of its file descriptors
              description: Raise the limit, or find the clients that leak connections.
              runbook: docs/troubleshooting.md#too-many-open-files
  - interval: 1m
    input_series:
      - { series: 'zebu_write_latency_seconds_bucket{job="zebu", instance="a", le="0.004"}', values: '0+600x20 12000x40' }
      - { series: 'zebu_write_latency_seconds_bucket{job="zebu", instance="a", le="4.096"}', values: '0+600x60' }
      - { series: 'zebu_write_latency_seconds_bucket{job="zebu", instance="a", le="+Inf"}', values: '0+600x60' }
    alert_rule_test:
      - { alertname: ZebuSlowWrites, eval_time: 29m }
      - alertname: ZebuSlowWrites
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: One write in 100 takes more than 500 ms on a
              description: The log shows the stages of slow requests, and zebu top the busiest clients.
              runbook: docs/troubleshooting.md#slow-writes-or-a-stuck-server
  - interval: 1m
    input_series:
      - { series: 'zebu_log_flush_seconds_bucket{job="zebu", instance="a", le="0.004"}', values: '0+600x20 12000x40' }
      - { series: 'zebu_log_flush_seconds_bucket{job="zebu", instance="a", le="4.096"}', values: '0+600x60' }
      - { series: 'zebu_log_flush_seconds_bucket{job="zebu", instance="a", le="+Inf"}', values: '0+600x60' }
    alert_rule_test:
      - { alertname: ZebuSlowDisk, eval_time: 29m }
      - alertname: ZebuSlowDisk
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: One fsync of the log in 100 takes more than 250 ms on a
              description: Give dataLogDir a disk of its own.
              runbook: docs/troubleshooting.md#slow-writes-or-a-stuck-server
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'certificate_seconds_left{job="zebu", instance="a"}', values: '605940-60x60' }
    alert_rule_test:
      - { alertname: ZebuCertificateExpiring, eval_time: 29m }
      - alertname: ZebuCertificateExpiring
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: A certificate of a expires within a week
              description: Replace the files. The server reads them again without a restart.
              runbook: docs/troubleshooting.md#a-certificate-expires
  - interval: 1m
    input_series:
      - { series: 'zebu_serving{job="zebu", instance="a"}', values: '1x60' }
      - { series: 'quota_exceeded_error_per_namespace{job="zebu", instance="a", key="shop"}', values: '3x19 4+1x40' }
      - { series: 'auth_failed_count{job="zebu", instance="a"}', values: '5x19 25+20x40' }
    alert_rule_test:
      - { alertname: ZebuQuotaExceeded, eval_time: 20m }
      - alertname: ZebuQuotaExceeded
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a, key: shop }
            exp_annotations:
              summary: A quota at or below /shop refuses writes on a
              description: listquota in zebu shell shows all quotas and their usage.
              runbook: docs/troubleshooting.md#quotaexceeded
      - { alertname: ZebuFailedLogins, eval_time: 20m }
      - alertname: ZebuFailedLogins
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: More than ten logins have failed on a in ten minutes
              description: The server's log has the addresses.
              runbook: docs/troubleshooting.md#noauth-authfailed-or-tls-errors
  - interval: 1m
    input_series:
      - { series: 'zebu_near_limit_ratio{job="all", service="orders", instance="a", kind="children", path="/queue"}', values: '_x19 0.8x40' }
      - { series: 'zebu_near_limit_ratio{job="all", service="orders", instance="b", kind="children", path="/queue"}', values: '_x19 0.8x40' }
      - { series: 'zebu_near_limit_ratio{job="all", service="users", instance="c", kind="reply"}', values: '_x19 1.5x40' }
    alert_rule_test:
      - { alertname: ZebuNearLimit, eval_time: 23m }
      - alertname: ZebuNearLimit
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: all, service: orders, kind: children, path: /queue }
            exp_annotations:
              summary: /queue in orders is at 80% of its limit (children)
              description: zebu doctor and the servers' logs name the path and the remedy.
              runbook: docs/troubleshooting.md#packet-len-is-out-of-range-or-badarguments
          - exp_labels: { severity: warning, job: all, service: users, kind: reply }
            exp_annotations:
              summary: A znode or request in users is at 150% of its limit (reply)
              description: zebu doctor and the servers' logs name the path and the remedy.
              runbook: docs/troubleshooting.md#packet-len-is-out-of-range-or-badarguments
  - interval: 1m
    input_series:
      - { series: 'zebu_backup_lag_seconds{job="zebu", instance="a"}', values: '2x19 301x40' }
    alert_rule_test:
      - { alertname: ZebuBackupLagging, eval_time: 24m }
      - alertname: ZebuBackupLagging
        eval_time: 26m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu, instance: a }
            exp_annotations:
              summary: The backup a lacks more than five minutes
              description: Its log says whether the ensemble or the target fails.
              runbook: docs/troubleshooting.md#the-backup-lags-or-has-stopped
  - interval: 1m
    input_series:
      - { series: 'zebu_backup_lag_seconds{job="zebu", instance="a"}', values: '2x19 stale' }
    alert_rule_test:
      - { alertname: ZebuBackupStopped, eval_time: 29m }
      - alertname: ZebuBackupStopped
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: zebu }
            exp_annotations:
              summary: The backup of zebu no longer reports
              description: Check the process of zebu backup save --follow.
              runbook: docs/troubleshooting.md#the-backup-lags-or-has-stopped
  # Several ensembles and other programs in one job. These tests list all alerts that fire.
  - name: each label tells an ensemble without a leader from one that has one
    interval: 1m
    input_series:
      - { series: 'zebu_serving{job="all", instance="a"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", instance="a", role="leader"}', values: '1x20' }
      - { series: 'zebu_serving{job="all", cluster="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", namespace="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", service="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", ensemble="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", kubernetes_namespace="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", kubernetes_name="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", app_kubernetes_io_instance="b"}', values: '0x20' }
      - { series: 'zebu_serving{job="all", app_kubernetes_io_name="b"}', values: '0x20' }
    promql_expr_test:
      - expr: count without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ZebuNoLeader", cluster="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", namespace="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", service="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", ensemble="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", kubernetes_namespace="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", kubernetes_name="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", app_kubernetes_io_instance="b"}', value: 1 }
          - { labels: '{alertname="ZebuNoLeader", app_kubernetes_io_name="b"}', value: 1 }
  - name: a server is compared only with its own ensemble, and a standalone server with none
    interval: 1m
    input_series:
      - { series: 'zebu_serving{job="all", service="a", instance="a"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", service="a", instance="a", role="leader"}', values: '1x20' }
      - { series: 'zebu_last_zxid{job="all", service="a", instance="a"}', values: '9000+1x20' }
      - { series: 'zebu_serving{job="all", service="a", instance="late"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", service="a", instance="late", role="follower"}', values: '1x20' }
      - { series: 'zebu_last_zxid{job="all", service="a", instance="late"}', values: '100+1x20' }
      - { series: 'zebu_serving{job="all", service="b", instance="b"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", service="b", instance="b", role="leader"}', values: '1x20' }
      - { series: 'zebu_last_zxid{job="all", service="b", instance="b"}', values: '100+1x20' }
      - { series: 'zebu_serving{job="all", instance="c"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", instance="c", role="standalone"}', values: '1x20' }
      - { series: 'zebu_last_zxid{job="all", instance="c"}', values: '9000+1x20' }
      - { series: 'zebu_serving{job="all", instance="d"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", instance="d", role="standalone"}', values: '1x20' }
      - { series: 'zebu_last_zxid{job="all", instance="d"}', values: '100+1x20' }
    promql_expr_test:
      - expr: count without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ZebuFollowerBehind", service="a", instance="late"}', value: 1 }
  - name: elections and backups are reported for the ensemble that they belong to
    interval: 1m
    input_series:
      - { series: 'zebu_epoch{job="all", service="a"}', values: '1+1x20' }
      - { series: 'zebu_epoch{job="all", service="b"}', values: '1x20' }
      - { series: 'zebu_backup_lag_seconds{job="all", service="a-backup"}', values: '2x20' }
      - { series: 'zebu_backup_lag_seconds{job="all", service="b-backup"}', values: '2 stale' }
    promql_expr_test:
      - expr: count without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ZebuFrequentElections", service="a"}', value: 1 }
          - { labels: '{alertname="ZebuBackupStopped", service="b-backup"}', value: 1 }
  - name: another pod takes over the address of a server
    interval: 1m
    input_series:
      - { series: 'zebu_serving{job="pods", kubernetes_pod_name="zk-0", instance="a"}', values: '1x3 stale' }
      - { series: 'up{job="pods", kubernetes_pod_name="other", instance="a"}', values: '_x5 0x20' }
      - { series: 'zebu_serving{job="pods", pod_name="zk-1", instance="b"}', values: '1x3 stale' }
      - { series: 'up{job="pods", pod_name="other", instance="b"}', values: '_x5 0x20' }
    alert_rule_test:
      - { eval_time: 15m, alertname: ZebuServerDown, exp_alerts: [] }
  - name: a new pod of an ensemble is down, and other programs are not
    interval: 1m
    input_series:
      - { series: 'zebu_serving{job="all", service="a", instance="a"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", service="a", instance="a", role="leader"}', values: '1x20' }
      - { series: 'zebu_serving{job="all", instance="b"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", instance="b", role="leader"}', values: '1x20' }
      - { series: 'zebu_serving{job="all", app_kubernetes_io_name="zookeeper", instance="c"}', values: '1x20' }
      - { series: 'zebu_server_info{job="all", app_kubernetes_io_name="zookeeper", instance="c", role="leader"}', values: '1x20' }
      - { series: 'up{job="all", service="a", instance="new"}', values: '0x20' }
      - { series: 'up{job="all", app_kubernetes_io_name="zookeeper", instance="new"}', values: '0x20' }
      - { series: 'up{job="all", service="cache", instance="a"}', values: '0x20' }
      - { series: 'up{job="all", instance="cache"}', values: '0x20' }
      - { series: 'up{job="all", app_kubernetes_io_name="cache", instance="d"}', values: '0x20' }
      - { series: 'quorum_size{job="all", service="java", instance="a"}', values: '3x20' }
      - { series: 'synced_followers{job="all", service="java", instance="a"}', values: '1x20' }
      - { series: 'condition{job="all", service="cache", instance="a", key="stuck"}', values: '1x20' }
    promql_expr_test:
      - expr: count without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ZebuServerDown", service="a", instance="new"}', value: 1 }
          - { labels: '{alertname="ZebuServerDown", app_kubernetes_io_name="zookeeper", instance="new"}', value: 1 }
  - name: the summary names the ensemble
    interval: 1m
    input_series:
      - { series: 'zebu_serving{job="all", service="orders"}', values: '0x20' }
    alert_rule_test:
      - alertname: ZebuNoLeader
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, job: all, service: orders }
            exp_annotations:
              summary: No server of orders has a leader, so all writes fail
              description: Start a majority of the servers, and check their quorum and election ports.
              runbook: docs/troubleshooting.md#no-leader-or-no-quorum
