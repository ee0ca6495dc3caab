package strongbox.messages.aws;

import java.net.URI;
import java.util.Map;
import strongbox.messages.custody.KeyProvider;

/** Creates the {@code aws-kms} key provider, with an optional custom endpoint. */
public final class AwsKmsFactory implements KeyProvider.Factory {
    private static final String ENDPOINT = "strongbox.aws.endpoint";

    @Override
    public String scheme() {
        return "aws-kms";
    }

    @Override
    public KeyProvider create(Map<String, String> settings, boolean reading) {
        String endpoint = settings.get(ENDPOINT);
        return new AwsKms(endpoint == null ? null : URI.create(endpoint));
    }
}
