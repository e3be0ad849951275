// The exports for compression and encryption.
#ifndef OSTRAKA_IO_CONTENT_EXPORTS_H
#define OSTRAKA_IO_CONTENT_EXPORTS_H

#include "exports/arguments.h"
#include "exports/environment.h"

namespace ostraka {

napi_value compressChunksOf(const Arguments& args, Environment& environment);
napi_value packChunksOf(const Arguments& args, Environment& environment);
napi_value decodeChunksOf(const Arguments& args, Environment& environment);
napi_value sealMessageOf(const Arguments& args, Environment& environment);
napi_value unsealMessageOf(const Arguments& args, Environment& environment);

}  // namespace ostraka

#endif
