# Mobula with Python, and with the commands mobula, ray and serve. Build it in the root of the checkout:
#
#   docker build --file deploy/Dockerfile --tag mobula:dev .
#
# `make image` builds an equivalent image without Docker. Both install deploy/image/packages.txt, and the dependency
# group "image" of clients/python/pyproject.toml.

FROM golang:1.27-bookworm AS wheels
RUN apt-get update && apt-get install --yes --no-install-recommends python3-dev python3-venv
# Debian's pip is too old for dependency groups.
RUN python3 -m venv /builder && /builder/bin/pip install 'pip>=25.1'
COPY . /source
RUN /builder/bin/pip wheel --no-deps --wheel-dir /wheels /source/clients/python /source/clients/python-ray

FROM debian:bookworm-slim
RUN --mount=source=deploy/image,target=/lists \
    apt-get update \
    && grep -v '^#' /lists/packages.txt | xargs apt-get install --yes --no-install-recommends \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 1000 --gid 0 --create-home --shell /bin/bash mobula \
    && chmod 770 /home/mobula \
    && install --directory --owner 1000 /opt/mobula \
    && echo 'PATH=/opt/mobula/bin:$PATH:/usr/local/nvidia/bin' > /etc/profile.d/mobula.sh

# `make image` reads USER, WORKDIR, ENV and CMD from here. The user is a number, so that Kubernetes can verify runAsNonRoot.
USER 1000:0
WORKDIR /home/mobula
ENV HOME=/home/mobula LANG=C.UTF-8 PATH=/opt/mobula/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin:/usr/local/nvidia/bin
# GKE mounts the GPU driver at /usr/local/nvidia. NVIDIA_VISIBLE_DEVICES is not set, because "all" would give every GPU to a pod that asks for none.
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib:/usr/local/nvidia/lib64 NVIDIA_DRIVER_CAPABILITIES=compute,utility
RUN --mount=source=clients/python,target=/project \
    --mount=from=wheels,source=/builder,target=/builder \
    --mount=from=wheels,source=/wheels,target=/wheels \
    /usr/bin/python3 -m venv --without-pip /opt/mobula \
    && /builder/bin/pip --python /opt/mobula/bin/python install --no-cache-dir --no-deps \
       --group /project/pyproject.toml:image /wheels/*.whl
CMD ["bash"]
