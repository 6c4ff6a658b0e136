# The image has mqd, mqctl and nothing else:
#
#   deploy/build.sh && docker build -f deploy/Dockerfile -t mq target/static

# A new volume gets the owner of /data. There is no chown to run, so the directory is made here and copied.
FROM scratch AS empty
WORKDIR /data

FROM scratch
COPY --from=empty --chown=65532:65532 /data /data
COPY mqd mqctl /usr/bin/
USER 65532:65532

# A single broker. Brokers of a cluster also need an id, seeds and their addresses: see compose.yaml.
# It starts only with a credential, or with a setting that allows anonymous clients: see docs/operate/deploy.md.
# These are defaults: a mounted file (--config) overrides them, and so do variables named MQ__SECTION__KEY, and flags.
ENV MQ_DEFAULT__BROKER__DATA_DIR=/data \
    MQ_DEFAULT__BROKER__DROP_IN=true \
    MQ_DEFAULT__GRPC__LISTEN=0.0.0.0:9650 \
    MQ_DEFAULT__GRPC__ADVERTISE=127.0.0.1:9650 \
    MQ_DEFAULT__ADMIN__LISTEN=0.0.0.0:9652 \
    MQ_DEFAULT__SECURITY__ALLOW_ANONYMOUS=false \
    MQ_DEFAULT__SECURITY__ALLOW_INSECURE_LISTENERS=true
VOLUME /data
EXPOSE 5672 8081 9092 9650 9651 9652 15672

HEALTHCHECK --interval=5s --timeout=5s --start-period=5m CMD ["mqctl", "healthcheck", "--local", "/data"]
ENTRYPOINT ["mqd"]
